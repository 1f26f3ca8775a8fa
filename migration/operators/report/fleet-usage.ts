import type { Caller } from '../../../compat/acl/access-control.ts';
import { readGroups } from '../../../src/state/groups.ts';
import { rehearsalPrefix } from '../../../src/state/migration/phases.ts';
import { externalNodes, readZones } from '../../../src/state/zones/zones.ts';
import { firstSegment } from '../../report/rules/redactor.ts';
import { summarizeUsage, type GatewayUsage } from '../../report/usage/summarize.ts';
import type { UsageCounts } from '../../report/usage/usage-counts.ts';
import type { UsageSummary } from '../../report/usage/usage-model.ts';
import type { PartContext } from '../../ports/parts.ts';
import { tokenDescriptions } from './report-clients.ts';
import { askAll, liveGateways, repliesOf, serve } from '../../calls/calls.ts';
import { calls } from '../../calls/table.ts';

/**
 * Who uses which keys, over all gateways. Only `full` lists every client. `redacted` shows only the first segment of each prefix,
 * as reports do with keys.
 */
export type FleetUsage = (caller: Caller, form: 'full' | 'short' | 'redacted') => Promise<UsageSummary>;

export function openFleetUsage(context: PartContext, counts: UsageCounts): FleetUsage {
  const { gateway } = context;
  const sinceMs = gateway.clock.fleetMs();
  serve(gateway, calls.usage, () => ({ sinceMs, ...counts.usage() }));

  return async (caller, form) => {
    const members = gateway.gateways();
    const replies = repliesOf(await askAll(gateway, liveGateways(gateway), calls.usage, null));
    const told = [...replies].map(([name, usage]): GatewayUsage => ({ gateway: name, ...usage }));
    const notes = members
      .filter(({ nodeName }) => !replies.has(nodeName))
      .map(
        ({ nodeName }) =>
          `The clients of gateway ${nodeName} are missing: it is down, or of an earlier release.`,
      );
    const groups = [...readGroups(gateway.view).values()].filter(({ heirId }) => heirId === undefined);
    const names = new Map([
      ...members.map(({ nodeId, nodeName }) => [nodeId, nodeName] as const),
      ...groups.map(({ id, name }) => [id, name] as const),
    ]);
    const zones = readZones(gateway.view)
      .filter(({ prefix }) => prefix !== externalNodes && prefix !== rehearsalPrefix)
      .map(({ prefix, ownerId }) => ({ prefix, owner: names.get(ownerId) ?? ownerId }));
    const regions = new Map([
      ...members.filter(({ alive }) => alive).map(({ nodeName, region }) => [nodeName, region] as const),
      ...groups.map(({ name, region }) => [name, region] as const),
    ]);
    const summary = summarizeUsage(
      told.toSorted((a, b) => (a.gateway < b.gateway ? -1 : 1)),
      zones,
      regions,
      new Map(groups.map(({ name, seats }) => [name, seats.map((seat) => seat.name)])),
    );
    return shown(context, caller, form !== 'redacted', {
      ...summary,
      clients: form === 'full' ? summary.clients : [],
      isComplete: summary.isComplete && notes.length === 0,
      notes: [...notes, ...uncountedNotes(context), ...summary.notes],
    });
  };
}

/** Requests are counted where the migration routes them. */
function uncountedNotes({ phases }: PartContext): readonly string[] {
  const rules = phases.rules.filter(({ of, prefix }) => of === 'kv' && prefix !== rehearsalPrefix);
  const ended = rules.filter(({ phase }) => phase === 'final').map(({ sinceMs }) => sinceMs);
  const instead = '"grapevine top" shows the present clients.';
  if (rules.length === 0) return [`Nothing is counted, because no keys are being migrated. ${instead}`];
  if (ended.length === 0) return [];
  if (ended.length < rules.length) return [`Prefixes in the phase final are no longer counted. ${instead}`];
  const time = new Date(Math.max(...ended)).toISOString().slice(0, 16).replace('T', ' ');
  return [`Counting stopped at ${time} UTC, when the migration was finished. ${instead}`];
}

/** Leaves out the prefixes that the caller may not read, and adds the descriptions of tokens that it may. */
async function shown(
  context: PartContext,
  caller: Caller,
  inClear: boolean,
  usage: UsageSummary,
): Promise<UsageSummary> {
  let isHiding = false;
  const sees = (prefix: string): boolean => {
    const isAllowed = prefix === '' || caller.rights.allows('key', prefix, 'read');
    isHiding ||= !isAllowed;
    return isAllowed;
  };
  const name = (prefix: string): string =>
    inClear || prefix === firstSegment(prefix) ? prefix : `${firstSegment(prefix)}…`;
  const visible = <T extends { prefix: string }>(rows: readonly T[]): T[] =>
    rows.filter(({ prefix }) => sees(prefix)).map((row) => ({ ...row, prefix: name(row.prefix) }));
  const [affected, clients] = [visible(usage.affected), visible(usage.clients)];
  const descriptions = await tokenDescriptions(
    context,
    caller,
    [...affected, ...clients].map(({ accessor }) => accessor),
  );
  const described = <T extends { accessor: string }>(row: T): T => ({
    ...row,
    description: descriptions.get(row.accessor),
  });
  const lists = {
    zones: visible(usage.zones),
    shared: visible(usage.shared),
    tied: usage.tied.filter((group) => group.every(sees)).map((group) => group.map(name)),
    affected: affected.map(described),
    clients: clients.map(described),
  };
  const hidden = isHiding ? ['Prefixes that this token may not read are left out.'] : [];
  return {
    ...usage,
    ...lists,
    isComplete: usage.isComplete && lists.zones.length === usage.zones.length,
    notes: [...usage.notes, ...hidden],
  };
}
