import type { Command } from 'commander';
import { zoneName } from '../../compat/routes/grapevine/status-problems.ts';
import { parseGoDuration } from '../../compat/wire/go-duration.ts';
import type { ConflictRow, ZoneRow } from '../../compat/fleet/fleet-json.ts';
import { must } from '../../src/kernel/assert.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { jsonFlag, withGateway, type JsonFlag, rejoinsText } from './fleet-client.ts';
import { boolFlag, listFlag, textFlag } from '../../compat/client/flags.ts';
import { addClientFlags, type ClientFlags } from '../../compat/client/client-flags.ts';
import { CommandFailure } from '../../compat/client/failure.ts';
import type { Api } from '../../compat/client/api.ts';
import { ago, columns, count, printable } from '../../compat/text/table.ts';

interface ZoneFlags extends ClientFlags, JsonFlag {
  readonly externalNodes?: boolean;
}

interface DelegateFlags extends ZoneFlags {
  readonly wait?: string;
}

interface TakeoverFlags extends ZoneFlags {
  readonly reason: string;
  readonly force?: boolean;
  readonly allOf?: string;
}

interface ConflictFlags extends ClientFlags, JsonFlag {
  readonly export?: boolean;
  readonly replay?: boolean;
  readonly drop?: boolean;
  readonly all?: boolean;
  readonly id?: readonly string[];
}

/** `grapevine zone list|delegate|takeover|conflicts`: who may write which keys. */
export function registerZone(program: Command): void {
  const zone = program
    .command('zone')
    .summary('Show and change which gateway owns which keys')
    .description(
      'Every key has one gateway that may write it: the owner of the zone (a prefix of keys) that it is in. The\n' +
        'longest matching prefix wins; the root zone is the empty prefix. Reads are local on every gateway, writes\n' +
        'are forwarded to the owner. So put a zone where its writers are.\n' +
        '\n' +
        'docs/failures.md says what happens when gateways fail, and what to do then.',
    )
    .usage('<command> [flags]');
  registerList(zone);
  registerDelegate(zone);
  registerTakeover(zone);
  registerConflicts(zone);
}

const externalFlag = () =>
  boolFlag(
    'external-nodes',
    'Not a prefix of keys: the nodes that were registered through /v1/catalog/register.',
  );

function registerList(zone: Command): void {
  addClientFlags(
    zone
      .command('list')
      .summary('List the zones, their owners, and why they own them')
      .description('Lists the zones as one gateway knows them.')
      .addOption(jsonFlag()),
  ).action(async (flags: ClientFlags & JsonFlag) => {
    process.exitCode = await withGateway(flags, 'Error listing zones', async (api) => {
      if (flags.json === true) return api.ownText('/v1/grapevine/zones');
      return renderZones(await readZones(api), Date.now());
    });
  });
}

function registerDelegate(zone: Command): void {
  addClientFlags(
    zone
      .command('delegate')
      .summary('Give a zone, or a part of one, to another gateway or a group')
      .description(
        'Gives PREFIX to GATEWAY (or a group). PREFIX may be a zone of its own already, or any longer prefix of one,\n' +
          'which then becomes a zone. The present owner decides it, so it must be reachable; the order may be given to\n' +
          'any gateway. No write is lost: the owner stops taking writes, and the new owner takes them as soon as it has\n' +
          'all that came before; clients wait for that, usually one round trip.',
      )
      .argument('<prefix>', "prefix of the keys; '' is the root zone")
      .argument('<gateway>', 'node name of the new owner, or the name of a group')
      .addOption(externalFlag())
      .addOption(textFlag('wait', 'duration', 'How long to wait for the new owner to serve. Default: 30s.'))
      .addOption(jsonFlag()),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine zone delegate eu/ gw-frankfurt
  $ grapevine zone delegate eu/ gw-paris        # and on to the next one
  $ grapevine zone delegate -external-nodes '' gw-paris

Exit codes: 0 the new owner serves; 1 refused, or delegated but not serving yet (the message says which).`,
    )
    .action(async (prefix: string, gateway: string, flags: DelegateFlags) => {
      process.exitCode = await withGateway(flags, 'Error delegating', (api) =>
        delegate(api, prefix, gateway, flags),
      );
    });
}

function registerTakeover(zone: Command): void {
  addClientFlags(
    zone
      .command('takeover')
      .summary('Make a gateway the owner of a zone whose owner is gone')
      .description(
        'Makes the gateway that is asked (-http-addr) the owner of PREFIX, without asking the present owner. For an\n' +
          'owner that is gone permanently, or for longer than you can wait. If the gateway is in another group\n' +
          'that has a leader, and a majority has its data, that group gets the zone. If the owner has\n' +
          'other keys too, use -all-of: a transaction may have written both.\n' +
          '\n' +
          'What the old owner wrote and nobody else had seen is lost to the zone: when the old owner comes back, these\n' +
          'writes go to the conflicts (`grapevine zone conflicts`), where you can review and replay them. While the old owner\n' +
          'still runs somewhere out of reach, its own clients keep writing there until it learns of this: cut it off\n' +
          'first if you can.',
      )
      .argument('[prefix]', "the zone; '' is the root zone")
      .addOption(textFlag('all-of', 'owner', 'Instead of a prefix: all zones of this gateway or group.'))
      .requiredOption('--reason <text>', 'The reason, which is stored with the zone.')
      .addOption(externalFlag())
      .addOption(boolFlag('force', 'Also from an owner that can be reached (delegate is better then).'))
      .addOption(jsonFlag()),
  )
    .addHelpText(
      'after',
      `
Example:
  $ grapevine zone takeover -all-of gw-frankfurt -reason='burnt down' -http-addr=gw-paris:8500`,
    )
    .action(async (prefix: string | undefined, flags: TakeoverFlags, command: Command) => {
      if ((prefix === undefined) === (flags.allOf === undefined))
        command.error('give either a prefix or -all-of');
      process.exitCode = await withGateway(flags, 'Error taking over', (api) =>
        prefix === undefined ? takeAll(api, flags) : takeover(api, prefix, flags),
      );
      if (process.exitCode === 0) console.error(rejoinsText);
    });
}

function registerConflicts(zone: Command): void {
  addClientFlags(
    zone
      .command('conflicts')
      .summary('List, export and replay writes that a takeover left behind')
      .description(
        'Lists what former owners wrote after their term had ended. Every gateway that received such a write keeps it, and\n' +
          'never applies it by itself. Review each, and replay those that should count: they overwrite the present values.',
      )
      .addOption(boolFlag('export', 'Print all as JSON, one a line, values in base64.'))
      .addOption(boolFlag('replay', 'Write them again: those of -id, or all open ones.'))
      .addOption(boolFlag('drop', 'Forget them: those of -id, or all that were replayed.'))
      .addOption(listFlag('id', 'id', 'One to replay, or to drop.'))
      .addOption(boolFlag('all', 'With -drop: also those that were not replayed.'))
      .addOption(jsonFlag()),
  )
    .addHelpText(
      'after',
      `
Examples:
  $ grapevine zone conflicts
  $ grapevine zone conflicts -export > conflicts.jsonl
  $ grapevine zone conflicts -replay -id=17 -id=18
  $ grapevine zone conflicts -drop               # those that were replayed here
  $ grapevine zone conflicts -drop -all -http-addr=gw-paris:8500

Every gateway keeps a list of its own: replay on one, then drop on each.
Exit codes: 0 done; 1 failed, or something could not be replayed.`,
    )
    .action(async (flags: ConflictFlags) => {
      process.exitCode = await withGateway(flags, 'Error with conflicts', (api) => conflicts(api, flags));
    });
}

export function readZones(api: Api): Promise<readonly ZoneRow[]> {
  return api.own<readonly ZoneRow[]>('GET', '/v1/grapevine/zones');
}

/** By prefix; what is wrong with a zone stands at the end of its line. */
export function renderZones(zones: readonly ZoneRow[], nowMs: number): string {
  if (zones.length === 0) {
    return 'No zones: this datacenter was not founded. Start its first gateway with -bootstrap.';
  }
  const rows = zones.map((zone) => [
    zoneName(zone),
    ownerName(zone),
    zone.Region === '' ? '-' : zone.Region,
    String(zone.Term),
    ago(zone.Since, nowMs) || '-',
    causeText(zone),
    zone.Problem === '' ? 'ok' : printable(zone.Problem),
  ]);
  return columns([['Zone', 'Owner', 'Region', 'Term', 'Since', 'By', 'State'], ...rows]);
}

export function ownerName({ Owner, OwnerID }: Pick<ZoneRow, 'Owner' | 'OwnerID'>): string {
  return Owner === '' ? OwnerID : Owner;
}

export function causeText({ Cause, By, Reason }: ZoneRow): string {
  const step = Reason.startsWith('migration: ') ? printable(Reason.slice('migration: '.length)) : undefined;
  if (step !== undefined && Cause === 'taken-back') return `migrated from Consul (${step})`;
  if (step !== undefined && Cause === 'lent') return `Consul is authoritative (since the step to ${step})`;
  const by = By === '' ? '' : ` by ${By}`;
  return `${Cause}${by}${Reason === '' ? '' : `: ${printable(Reason)}`}`;
}

function named(
  prefix: string,
  flags: ZoneFlags,
): { readonly Prefix?: string; readonly ExternalNodes?: true } {
  return flags.externalNodes === true ? { ExternalNodes: true } : { Prefix: prefix };
}

/** The zone that a prefix is in: the longest that it begins with. */
function covering(zones: readonly ZoneRow[], prefix: string, flags: ZoneFlags): ZoneRow | undefined {
  if (flags.externalNodes === true) {
    return zones.find(({ ExternalNodes }) => ExternalNodes) ?? covering(zones, '', {});
  }
  return zones
    .filter((zone) => !zone.ExternalNodes && prefix.startsWith(zone.Prefix))
    .toSorted((a, b) => b.Prefix.length - a.Prefix.length)[0];
}

/** Delegates a zone, and waits until its new owner serves it. */
export async function delegate(
  api: Api,
  prefix: string,
  gateway: string,
  flags: DelegateFlags,
): Promise<string> {
  const wait = parseGoDuration(flags.wait ?? '30s');
  if (!wait.ok) throw new CommandFailure(`invalid -wait ${JSON.stringify(flags.wait)}`);
  const order = { ...named(prefix, flags), Gateway: gateway };
  const granted = await api.own<ZoneRow | null>('PUT', '/v1/grapevine/zones/delegate', order);
  const moved = granted ?? { Prefix: prefix, ExternalNodes: flags.externalNodes === true, Term: 0 };
  const zone = granted?.Ready === true ? granted : await untilServed(api, moved, gateway, wait.value / 1e6);
  if (flags.json === true) return JSON.stringify(zone, null, 2);
  return `${zoneName(zone)} is owned by ${ownerName(zone)}, since term ${zone.Term}.`;
}

/** Waits until the new owner confirms a zone, from that term on. Behind a load balancer, a gateway may still name the earlier owner. */
export async function untilServed(
  api: Api,
  { Prefix, ExternalNodes, Term }: Pick<ZoneRow, 'Prefix' | 'ExternalNodes' | 'Term'>,
  owner: string,
  waitMs = 30_000,
): Promise<ZoneRow> {
  const deadlineMs = performance.now() + waitMs;
  for (;;) {
    const path = `/v1/grapevine/zones?confirm=${encodeURIComponent(Prefix)}`;
    const found = covering(await api.own<readonly ZoneRow[]>('GET', path), Prefix, {
      externalNodes: ExternalNodes,
    });
    const zone = found?.ExternalNodes === ExternalNodes && found.Term >= Term ? found : undefined;
    if (zone?.Ready === true) return zone;
    if (performance.now() >= deadlineMs) {
      throw new CommandFailure(
        `${owner} owns the zone now, but does not serve it yet: ${zone?.Problem ?? 'its zone is not known at this gateway'}. ` +
          `Stop no gateway until "grapevine status" at ${owner} names no handoff`,
      );
    }
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
}

/** A handoff takes about a round trip. */
const pollMs = 200;

async function takeAll(api: Api, flags: TakeoverFlags): Promise<string> {
  const { allOf = '' } = flags;
  const zones = await readZones(api);
  const ownedBy = (name: string): readonly ZoneRow[] =>
    zones.filter((zone) => ownerName(zone) === name || zone.OwnerID === name);
  const lost = ownedBy(allOf).length > 0 ? ownedBy(allOf) : ownedBy(`group ${allOf}`);
  if (lost.length === 0)
    throw new CommandFailure(`${JSON.stringify(allOf)} owns no zone: see \`grapevine zone list\``);
  const { Prefix, ExternalNodes } = must(lost.find(({ Ready }) => !Ready) ?? lost[0]);
  await requestTakeover(api, zones, Prefix, { ...flags, externalNodes: ExternalNodes });
  const results: string[] = [];
  for (const zone of lost) results.push(takenText(await untilServed(api, zone, 'This gateway'), zone, flags));
  return flags.json === true ? `[${results.join(',\n')}]` : results.join('\n');
}

async function takeover(api: Api, prefix: string, flags: TakeoverFlags): Promise<string> {
  const zones = await readZones(api);
  const taken = await requestTakeover(api, zones, prefix, flags);
  const zone = taken?.Ready === false ? await untilServed(api, taken, ownerName(taken)) : taken;
  return takenText(zone, covering(zones, prefix, flags), flags);
}

function requestTakeover(
  api: Api,
  zones: readonly ZoneRow[],
  prefix: string,
  flags: TakeoverFlags,
): Promise<ZoneRow | null> {
  const before = covering(zones, prefix, flags);
  if (before?.Reachable === true && before.Ready && flags.force !== true) {
    const owner = ownerName(before);
    throw new CommandFailure(
      `${owner} owns ${zoneName(before)} and can be reached: \`grapevine zone delegate\` loses nothing. To take ` +
        'over anyway, add -force',
    );
  }
  const body = { ...named(prefix, flags), Reason: flags.reason, All: flags.allOf !== undefined };
  return api.own<ZoneRow | null>('PUT', '/v1/grapevine/zones/takeover', body);
}

function takenText(zone: ZoneRow | null, before: ZoneRow | undefined, flags: TakeoverFlags): string {
  if (flags.json === true) return JSON.stringify(zone, null, 2);
  if (zone === null) return 'Taken over.';
  const left =
    before === undefined
      ? ''
      : ` What ${ownerName(before)} had written and nobody had seen turns up in \`grapevine zone conflicts\` when it returns.`;
  return `${zoneName(zone)} is owned by ${ownerName(zone)}, since term ${zone.Term}.${left}`;
}

interface Replayed {
  readonly ID: string;
  readonly Key: string;
  readonly Applied: boolean;
  readonly Error: string;
}

async function conflicts(api: Api, flags: ConflictFlags): Promise<string> {
  if (flags.export === true) return exportAll(api);
  if (flags.replay === true || flags.drop === true) {
    if (flags.replay === flags.drop)
      throw new CommandFailure('-replay and -drop exclude each other: replay first, then drop');
    const verb = flags.replay === true ? 'replay' : 'drop';
    if (flags.all === true && verb === 'replay') throw new CommandFailure('-all goes with -drop');
    const ids = flags.all === true ? await allIds(api) : flags.id;
    if (ids?.length === 0) return 'No conflicts.';
    const order = ids === undefined ? { All: true } : { IDs: ids };
    const answer = await api.own<readonly Replayed[]>('PUT', `/v1/grapevine/zones/conflicts/${verb}`, order);
    return renderDone(answer, verb);
  }
  if (flags.id !== undefined) throw new CommandFailure('-id goes with -replay or -drop');
  if (flags.json === true) return api.ownText('/v1/grapevine/zones/conflicts');
  const answer = await api.own<readonly ConflictRow[]>('GET', '/v1/grapevine/zones/conflicts');
  return renderConflicts(answer);
}

async function allIds(api: Api): Promise<readonly string[]> {
  const ids: string[] = [];
  for (;;) {
    const after = encodeURIComponent(ids.at(-1) ?? '');
    const path = `/v1/grapevine/zones/conflicts?limit=1000&after=${after}`;
    const page = await api.own<readonly ConflictRow[]>('GET', path);
    if (page.length === 0) return ids;
    ids.push(...page.map(({ ID }) => ID));
  }
}

async function exportAll(api: Api): Promise<string> {
  const exported = await api.stream('GET', '/v1/grapevine/zones/conflicts', { query: { export: '' } });
  try {
    for await (const chunk of exported) process.stdout.write(chunk as Buffer);
  } catch (error) {
    throw new CommandFailure(`the export was interrupted: ${errorText(error)}`);
  }
  return '';
}

export function renderConflicts(rows: readonly ConflictRow[]): string {
  if (rows.length === 0) return 'No conflicts.';
  const states = rows.map(stateOf);
  const open = states.filter((state) => state === 'open').length;
  const lines = rows.map((row) => [
    row.ID,
    row.Kind,
    printable(row.Key),
    row.Deleted ? 'deleted' : row.Value === null ? 'written' : count(byteLength(row.Value), 'byte'),
    row.Written,
    row.Node,
    `${row.Term} < ${row.ZoneTerm}`,
    stateOf(row),
  ]);
  return (
    `${columns([['ID', 'Kind', 'Key', 'What', 'Written', 'By', 'Term', 'State'], ...lines])}\n` +
    `${count(open, 'open conflict')}. Values: -export. To write them again: -replay.` +
    (states.includes('lock release')
      ? '\nReleases of locks are not replayed. To forget them: -drop with -id or -all.'
      : '')
  );
}

function stateOf({ Replayed: replayed, LockRelease }: ConflictRow): 'replayed' | 'lock release' | 'open' {
  if (replayed) return 'replayed';
  return LockRelease === true ? 'lock release' : 'open';
}

function byteLength(base64: string): number {
  return Buffer.from(base64, 'base64').length;
}

function renderDone(rows: readonly Replayed[], verb: 'replay' | 'drop'): string {
  const past = verb === 'replay' ? 'replayed' : 'dropped';
  const failed = rows.filter(({ Applied }) => !Applied);
  const applied = rows.length - failed.length;
  if (failed.length === 0) return `${count(applied, 'conflict')} ${past}.`;
  const lines = failed.map(({ ID, Key, Error: why }) => `\n  ${ID} ${printable(Key)}: ${why}`);
  throw new CommandFailure(`${past} ${applied} of ${rows.length}; these not:${lines.join('')}`);
}
