import { isCatalog, Kind } from '../../../src/state/kinds.ts';
import { rehearsalPrefix } from '../../../src/state/migration/phases.ts';
import { isUnrestricted, type Caller } from '../../acl/access-control.ts';
import { externalNodes, zoneOfKey } from '../../../src/state/zones/zones.ts';
import type { FleetOutcome, FleetPort, ReplayResult, ZoneView } from '../../fleet/fleet-port.ts';
import { conflictRow, quarantineRow, shownKey, zoneRow, type ZoneRow } from '../../fleet/fleet-json.ts';
import { renderJson, type GoFields } from '../../wire/go-json.ts';
import {
  failure,
  json,
  type ApiRequest,
  type DeferredReply,
  type Reply,
  type RouteResult,
} from '../../wire/http.ts';
import { zoneName } from './status-problems.ts';
import type { ReadScope } from '../../wire/read-scope.ts';
import { decodeBody, undecodable } from '../catalog/write.ts';
import type { RouteContext } from '../context.ts';
import { denied, lacks, needsOperator } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';

/** GET /v1/grapevine/zones — all zones with their owners, sorted by prefix. `?confirm=PREFIX` asks that zone's owner for `Ready`. */
function listRoute({ query }: ApiRequest, { agent: { fleet } }: RouteContext): RouteResult {
  const zones = sortedZones(fleet);
  if (!query.has('confirm')) return json(zones.map(zoneRow), query.has('pretty'));
  const rows = zones.map(async (zone) => {
    const row = zoneRow(zone);
    return row.Prefix === query.get('confirm') ? confirmedRow(fleet, zone) : row;
  });
  return { kind: 'deferred', reply: Promise.all(rows).then((all) => json(all, query.has('pretty'))) };
}

/** Only its owner knows whether a zone's data has arrived there. It confirms no consistent read before that. */
async function confirmedRow(fleet: FleetPort, zone: ZoneView): Promise<ZoneRow> {
  const { prefix, region } = zone;
  const scope: ReadScope =
    prefix === externalNodes ? { kind: 'catalog', region } : { kind: 'key', key: prefix };
  const said = zone.ready ? await fleet.confirm(scope) : undefined;
  return zoneRow(said?.kind === 'unconfirmed' ? { ...zone, ready: false, problem: said.reason } : zone);
}

/**
 * A migration's rehearsal leaves an empty zone, and a zone cannot be removed. Reads of all keys, snapshots and restores need its owner.
 * So it moves with the root zone, and is listed only if it has another owner.
 */
function isRehearsalWithRoot(fleet: FleetPort): boolean {
  const [root, rehearsal] = ['', rehearsalPrefix].map((each) =>
    fleet.zones().find(({ prefix }) => prefix === each),
  );
  return rehearsal !== undefined && rehearsal.ownerId === root?.ownerId;
}

export function sortedZones(fleet: FleetPort): ReturnType<FleetPort['zones']> {
  return fleet
    .zones()
    .filter(({ prefix }) => prefix !== rehearsalPrefix || !isRehearsalWithRoot(fleet))
    .toSorted((a, b) => (a.prefix < b.prefix ? -1 : 1));
}

/** The prefix of the zone in a body: `Prefix`, or the zone of external nodes with `"ExternalNodes": true`. */
function zoneNamed(fields: GoFields): string | undefined {
  const prefix = fields.string('Prefix');
  if (fields.bool('ExternalNodes')) return externalNodes;
  return fields.has('Prefix') ? prefix : undefined;
}

/**
 * PUT /v1/grapevine/zones/delegate `{"Prefix":"eu/","Gateway":"gw-eu-1"}` — responds with the zone once the
 * delegation is durable. `Ready` says whether the new owner accepts writes yet.
 */
function delegateRoute(request: ApiRequest, { agent }: RouteContext): RouteResult {
  const body = decodeBody(request, 'grapevine.Delegation');
  if (!body.ok) return body.error;
  const fields = body.value;
  const prefix = zoneNamed(fields);
  const gateway = fields.string('Gateway');
  if (fields.problem !== undefined) return undecodable(fields.problem);
  if (prefix === undefined) return failure(400, missingPrefix);
  if (gateway === '') return failure(400, 'Missing gateway name: say in Gateway who is to own the zone');
  return zoneAfter(agent.fleet, prefix, (each) => agent.fleet.zone.delegate(each, gateway), request);
}

/**
 * PUT /v1/grapevine/zones/takeover `{"Prefix":"eu/","Reason":"eu burnt down"}` — makes this gateway the owner
 * without the present owner's consent. With `"All":true` it also takes that owner's other zones.
 */
function takeoverRoute(request: ApiRequest, { agent }: RouteContext): RouteResult {
  const body = decodeBody(request, 'grapevine.Takeover');
  if (!body.ok) return body.error;
  const fields = body.value;
  const prefix = zoneNamed(fields);
  const reason = fields.string('Reason').trim();
  const all = fields.bool('All');
  if (fields.problem !== undefined) return undecodable(fields.problem);
  if (prefix === undefined) return failure(400, missingPrefix);
  if (reason === '') {
    return failure(400, 'Missing reason: a takeover is kept with its reason, for whoever asks later');
  }
  const { fleet } = agent;
  const problem = all ? undefined : splitProblem(fleet, prefix);
  if (problem !== undefined) return failure(409, problem);
  // With `all`, the rehearsal's zone has already come along.
  const move = async (each: string): Promise<FleetOutcome> =>
    all && each !== prefix ? { kind: 'done' } : fleet.zone.takeover(each, reason, all);
  return zoneAfter(fleet, prefix, move, request);
}

/**
 * A transaction can write any keys of one owner. If a takeover left some of them with that owner, its last transactions would count
 * there, and be conflicts in the rest.
 */
function splitProblem(fleet: FleetPort, prefix: string): string | undefined {
  const zones = sortedZones(fleet);
  const zone =
    zones.find((each) => each.prefix === prefix) ?? zoneOfKey(zones, prefix === externalNodes ? '' : prefix);
  // A zone that is not ready is this gateway's own, so nothing stays with another owner.
  if (zone === undefined || !zone.ready) return undefined;
  const left = zones.find((each) => each.ownerId === zone.ownerId && each.prefix !== prefix);
  if (left === undefined) return undefined;
  const owner = zone.group?.name ?? (zone.owner || zone.ownerId);
  return (
    `This takeover could keep half of a transaction, because ${owner} would still own ${zoneName(zoneRow(left))}. ` +
    `Take all its zones together: \`grapevine zone takeover -all-of ${owner}\`, or "All":true`
  );
}

const missingPrefix =
  'Missing prefix: the root zone is the empty Prefix, said in as many words; that of external nodes is ExternalNodes';

function zoneAfter(
  fleet: FleetPort,
  prefix: string,
  move: (prefix: string) => Promise<FleetOutcome>,
  { query }: ApiRequest,
): DeferredReply {
  const answer = async (): Promise<Reply> => {
    const takesRehearsal = prefix === '' && isRehearsalWithRoot(fleet);
    const outcome = await move(prefix);
    if (outcome.kind === 'refused') return failure(outcome.status, outcome.message);
    if (takesRehearsal) await move(rehearsalPrefix);
    const zone = fleet.zones().find((each) => each.prefix === prefix);
    return json(zone === undefined ? null : await confirmedRow(fleet, zone), query.has('pretty'));
  };
  return { kind: 'deferred', reply: answer() };
}

const pageDefault = 1000;
const pageMax = 10_000;

/** Reads one page. `?after=`: id of the last row of the page before; `?limit=`: number of rows. */
function page<T>(
  { query }: ApiRequest,
  read: (after: string, limit: number) => readonly T[],
): readonly T[] | Reply {
  const text = query.get('limit');
  const limit = text === '' ? pageDefault : Number(text);
  if (!Number.isSafeInteger(limit) || limit < 1 || limit > pageMax) {
    return failure(400, `Invalid limit: it must be from 1 to ${pageMax}`);
  }
  return read(query.get('after'), limit);
}

/**
 * GET /v1/grapevine/zones/conflicts?after=&limit= — one page, or with `?export` all conflicts, one JSON object per
 * line.
 */
function conflictsRoute(request: ApiRequest, { agent }: RouteContext): RouteResult {
  const { fleet } = agent;
  const { caller } = request;
  if (request.query.has('export')) {
    return {
      kind: 'download',
      contentType: 'application/x-ndjson',
      open: Promise.resolve(exported(fleet, caller)),
    };
  }
  const rows = page(request, (after, limit) => fleet.conflicts(after, limit));
  return 'kind' in rows
    ? rows
    : json(rows.filter(seenBy(caller)).map(conflictRow), request.query.has('pretty'));
}

interface Named {
  readonly kind: number;
  readonly key: string;
}

/** The name of a row other than a key does not tell whose it is, so such a row requires the permission on all of its kind. */
function lacksForRow(caller: Caller, { kind, key }: Named, access: 'read' | 'write'): Reply | undefined {
  if (kind === Kind.kv) return lacks(caller, 'key', access, key);
  // Prepared queries hold tokens.
  if (kind === Kind.acl || kind === Kind.preparedQuery)
    return caller.permissions.allowsPlain('acl', 'write') ? undefined : denied(caller, 'acl', 'write');
  const isOfServices = isCatalog(kind) || kind === Kind.copiedService;
  const resources = isOfServices
    ? (['node', 'service'] as const)
    : kind === Kind.session
      ? (['session'] as const)
      : [];
  const lacking = resources.find((resource) => !caller.permissions.allowsEvery(resource, access));
  return lacking && denied(caller, lacking, access, '');
}

function seenBy(caller: Caller): (row: Named) => boolean {
  return (row) => lacksForRow(caller, row, 'read') === undefined;
}

async function* exported(fleet: FleetPort, caller: Caller): AsyncGenerator<Uint8Array, void, undefined> {
  const encoder = new TextEncoder();
  let after = '';
  for (;;) {
    const rows = fleet.conflicts(after, pageDefault);
    const last = rows.at(-1);
    if (last === undefined) return;
    after = last.id;
    yield encoder.encode(
      rows
        .filter(seenBy(caller))
        .map((row) => `${renderJson(conflictRow(row))}\n`)
        .join(''),
    );
  }
}

/**
 * PUT /v1/grapevine/zones/conflicts/replay `{"IDs":["…"]}`, or `{"All":true}` for all that were not replayed yet.
 */
function replayRoute(request: ApiRequest, { agent }: RouteContext): RouteResult {
  return conflictOrder(request, agent.fleet, (ids) => agent.fleet.zone.replay(ids));
}

/** PUT /v1/grapevine/zones/conflicts/drop `{"IDs":["…"]}`, or `{"All":true}` for all that were replayed. */
function dropRoute(request: ApiRequest, { agent }: RouteContext): RouteResult {
  return conflictOrder(request, agent.fleet, (ids) => agent.fleet.zone.drop(ids));
}

/** What a caller lacks to have these conflicts written, or thrown away; `ids` undefined: all of them. */
function lacksForConflicts(
  caller: Caller,
  fleet: FleetPort,
  ids: readonly string[] | undefined,
): Reply | undefined {
  if (isUnrestricted(caller)) return undefined;
  for (let after = ''; ;) {
    const rows = fleet.conflicts(after, pageDefault);
    for (const { id, kind, key } of rows) {
      if (ids !== undefined && !ids.includes(id)) continue;
      const refusal = lacksForRow(caller, { kind, key }, 'write');
      if (refusal !== undefined) return refusal;
    }
    const last = rows.at(-1);
    if (last === undefined) return undefined;
    after = last.id;
  }
}

/** Responds with the outcome for each conflict. */
function conflictOrder(
  request: ApiRequest,
  fleet: FleetPort,
  order: (ids: readonly string[] | undefined) => Promise<readonly ReplayResult[]>,
): RouteResult {
  const body = decodeBody(request, 'grapevine.Conflicts');
  if (!body.ok) return body.error;
  const fields = body.value;
  const all = fields.bool('All');
  const ids = fields.array('IDs').map((id) => {
    if (typeof id === 'string') return id;
    fields.fail('json: cannot unmarshal into Go struct field Conflicts.IDs of type string');
    return '';
  });
  if (fields.problem !== undefined) return undecodable(fields.problem);
  if (all === ids.length > 0) return failure(400, 'Say either which by their IDs, or All');
  const refusal = lacksForConflicts(request.caller, fleet, all ? undefined : ids);
  if (refusal !== undefined) return refusal;
  const answer = async (): Promise<Reply> => {
    const rows = (await order(all ? undefined : ids)).map(({ id, key, outcome }) => ({
      ID: id,
      Key: shownKey(key),
      Applied: outcome.kind === 'done',
      Error: outcome.kind === 'done' ? '' : outcome.message,
    }));
    return json(rows, request.query.has('pretty'));
  };
  return { kind: 'deferred', reply: answer() };
}

/** GET /v1/grapevine/quarantine?after=&limit= — received records that broke a rule and were not merged. */
function quarantineRoute(request: ApiRequest, { agent }: RouteContext): RouteResult {
  const rows = page(request, (after, limit) => agent.fleet.quarantine(after, limit));
  return 'kind' in rows
    ? rows
    : json(rows.filter(seenBy(request.caller)).map(quarantineRow), request.query.has('pretty'));
}

const own = { common: 'none', guard: needsOperator, state: 'differs' } as const satisfies Partial<Route>;
const note = "Grapevine's own, not Consul's: who may write which keys, see zones.md.";

export const zoneRoutes: readonly Route[] = [
  { path: '/v1/grapevine/zones', methods: { GET: listRoute }, ...own, note },
  { path: '/v1/grapevine/zones/delegate', methods: { PUT: delegateRoute }, ...own, note },
  { path: '/v1/grapevine/zones/takeover', methods: { PUT: takeoverRoute }, ...own, note },
  { path: '/v1/grapevine/zones/conflicts', methods: { GET: conflictsRoute }, ...own, note },
  { path: '/v1/grapevine/zones/conflicts/replay', methods: { PUT: replayRoute }, ...own, note },
  { path: '/v1/grapevine/zones/conflicts/drop', methods: { PUT: dropRoute }, ...own, note },
  { path: '/v1/grapevine/quarantine', methods: { GET: quarantineRoute }, ...own, note },
];
