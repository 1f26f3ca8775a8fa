import type { Caller } from '../../../compat/acl/access-control.ts';
import { readGroups } from '../../../src/state/groups.ts';
import { rehearsalPrefix } from '../../../src/state/migration/phases.ts';
import { externalNodes, readZones } from '../../../src/state/zones/zones.ts';
import { firstSegment } from '../../report/rules/redactor.ts';
import { summarizeUsage, type GatewayUsage } from '../../zones/summarize.ts';
import { farNodes, heldLocks, regionsOfNodes } from '../../../compat/incident/clients/node-regions.ts';
import type { DisplacedHost } from '../../../compat/light/displaced-host.ts';
import type { RouteContext } from '../../../compat/routes/context.ts';
import { must } from '../../../src/kernel/assert.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import { heldFolders, type PlacedLock } from '../../zones/lock-regions.ts';
import { groupBy } from '../../report/counts.ts';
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

export function openFleetUsage(
  context: PartContext,
  routeContext: () => RouteContext | undefined,
): FleetUsage {
  const { gateway } = context;
  serve(gateway, calls.usage, () => {
    const { clientCounts: counts, lightAgents } = routeContext() ?? {};
    if (counts === undefined) throw new Error('it is starting');
    const displaced = lightAgents?.attachments.displaced ?? [];
    const nowMs = gateway.clock.fleetMs();
    const [sinceMs, countedSinceMs] = [nowMs - counts.observedMs, nowMs - counts.countedMs];
    return { sinceMs, countedSinceMs, ...counts.usage(), displaced };
  });

  return async (caller, form) => {
    const members = gateway.gateways();
    const replies = repliesOf(await askAll(gateway, liveGateways(gateway), calls.usage, null));
    const told = [...replies].map(([name, usage]): GatewayUsage => ({ gateway: name, ...usage }));
    const notes = members
      .filter(({ nodeName }) => !replies.has(nodeName))
      .map(({ nodeName }) => `The clients of gateway ${nodeName} are missing: it did not respond.`);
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
    const hosts = [...replies.values()].flatMap(({ displaced }) => displaced);
    const regionOfNode = regionsOfNodes(gateway.view, must(routeContext()).agent.fleet, farNodes(hosts));
    function* placed(): Iterable<PlacedLock> {
      for (const lock of heldLocks(gateway.view))
        if (!lock.key.startsWith(rehearsalPrefix)) yield { ...lock, region: regionOfNode(lock.node ?? '') };
    }
    const locks = await scheduler.run('summing up held locks', heldFolders(placed()));
    const summary = summarizeUsage(
      told.toSorted((a, b) => (a.gateway < b.gateway ? -1 : 1)),
      {
        present: zones,
        regions,
        servers: new Map(groups.map(({ name, seats }) => [name, seats.map((seat) => seat.name)])),
        regionOfNode,
        locks,
        nowMs: gateway.clock.fleetMs(),
      },
    );
    return shown(context, caller, form !== 'redacted', {
      ...summary,
      hosts: hostsByReason(
        hosts,
        (node) => form === 'full' && caller.permissions.allows('node', node, 'read'),
      ),
      clients: form === 'full' ? summary.clients : [],
      remote: form === 'full' ? summary.remote : undefined,
      isComplete: summary.isComplete && notes.length === 0,
      notes: [...notes, ...summary.notes],
    });
  };
}

const hostsNamedMax = 20;

function hostsByReason(
  hosts: readonly DisplacedHost[],
  mayName: (node: string) => boolean,
): UsageSummary['hosts'] {
  return groupBy(hosts, ({ why }) => why).map((same) => ({
    why: same[0]?.why ?? '',
    count: same.length,
    nodes: same
      .map(({ node }) => node)
      .filter(mayName)
      .toSorted()
      .slice(0, hostsNamedMax),
  }));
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
    const isAllowed = prefix === '' || caller.permissions.allows('key', prefix, 'read');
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
    staying: visible(usage.staying ?? []),
    remote: usage.remote?.filter(({ prefix, others }) => [prefix, ...others].every(sees)),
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
