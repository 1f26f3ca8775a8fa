import { forEach, type Steps } from '../../../src/kernel/steps.ts';
import { compareUtf8, prefixEnd } from '../../../src/kernel/utf8-order.ts';
import { Kind } from '../../../src/state/kinds.ts';
import {
  mirrorName,
  mirrorState,
  type MirrorApplied,
  type MirrorRecord,
} from '../../../src/state/migration/mirror.ts';
import { rowsInPages } from '../../../src/state/scan-rows.ts';
import type { ReadView, Row } from '../../../src/state/store.ts';
import { catalogKey, keySeparator } from '../../../src/state/catalog/key.ts';
import type { RowView } from '../../../src/state/store.ts';
import type { Caller } from '../../acl/access-control.ts';
import { GoFields } from '../../wire/go-json.ts';
import { failure, json, type ApiRequest, type Reply, type RouteResult } from '../../wire/http.ts';
import { decodeJsonBody } from '../../wire/json-body.ts';
import { refusalReply } from '../../wire/refusal-reply.ts';
import type { RouteContext } from '../context.ts';
import {
  catalogRange,
  decodeRecord,
  isMirrorKind,
  mirrorKinds,
  objectsOf,
  type MirrorKindName,
} from './mirror-decode.ts';
import { rowDigest, type MirrorDigest } from './mirror-digest.ts';
import { lacksForRecords, liveMigrationRefusal } from './mirror-permissions.ts';
import { denied, needsOperator, readsEverything } from '../../acl/permissions.ts';
import type { Route } from '../route.ts';

// Grapevine's own endpoints for `grapevine migrate`: read what is stored at this gateway, and apply batches of what Consul
// wrote.

const recordsMax = 1024;
const bodyBytesMax = 8 * 1024 * 1024;
const pageMax = 1000;
const sourceLengthMax = 256;

/** GET /v1/grapevine/mirror/state?source= — how far a Consul cluster was copied. */
function stateRoute({ query, caller }: ApiRequest, context: RouteContext): RouteResult {
  const source = query.get('source');
  const problem = sourceProblem(source);
  if (problem !== undefined) return problem;
  const { view, gateway } = context;
  const state = mirrorState(view.get(Kind.copyProgress, source)?.value ?? null, source);
  const otherSources = [...view.range(Kind.copyProgress, '', undefined)]
    .filter((row) => row.value !== null && row.key !== source)
    .map((row) => row.key);
  const answer = {
    Source: source,
    Timeline: state.timeline,
    // A cursor names keys and services. Without one a copy starts from the beginning, which is always safe.
    Cursors: readsEverything(caller) ? state.cursors : {},
    GatewayNode: gateway.nodeName,
    GatewayNodes: gatewayNodes(context).filter((name) => caller.permissions.allows('node', name, 'read')),
    Datacenter: gateway.datacenter,
    OtherSources: otherSources,
  };
  return json(answer, query.has('pretty'));
}

/**
 * GET /v1/grapevine/mirror/held?source=&kind=&prefix=&after=&limit= — versions and digests of registers, tombstones
 * included.
 */
function heldRoute(
  { query, caller }: ApiRequest,
  { view, mirrorDigest, scheduler }: RouteContext,
): RouteResult {
  const problem = sourceProblem(query.get('source'));
  if (problem !== undefined) return problem;
  const kind = query.get('kind');
  if (!isMirrorKind(kind)) return failure(400, 'Invalid kind: kv, node, service or check is allowed');
  const limit = query.get('limit') === '' ? pageMax : Number(query.get('limit'));
  if (!Number.isInteger(limit) || limit < 1 || limit > pageMax) {
    return failure(400, `Invalid limit: 1 to ${pageMax} is allowed`);
  }
  const page = { prefix: query.get('prefix'), after: query.get('after'), limit };
  const reply = (held: readonly HeldEntry[]): Reply => {
    // Whoever copies or compares takes what is missing for absent: a page is whole, or refused.
    if (held.some(({ Key }) => !mayRead(caller, view, kind, Key))) return lacksOnPage(caller, kind);
    return json({ Entries: held.slice(0, limit), More: held.length > limit }, query.has('pretty'));
  };
  const steps =
    kind === 'kv' ? heldKv(view, page, mirrorDigest) : heldCatalog(view, kind, page, mirrorDigest);
  const held = scheduler.run('listing what is held for migrate copy', steps);
  return held instanceof Promise ? { kind: 'deferred', reply: held.then(reply) } : reply(held);
}

/** Entries of the catalog are named by node and id, from which the service does not follow: they require permission on all services. */
function mayRead({ permissions }: Caller, view: RowView, kind: MirrorKindName, key: string): boolean {
  if (kind === 'kv') return permissions.allows('key', key, 'read');
  if (kind === 'node') return permissions.allows('node', key, 'read');
  // Names of nodes and IDs may both have slashes, so several nodes may fit a key.
  const nodes = [...key.matchAll(/\//g)]
    .map(({ index }) => key.slice(0, index))
    .filter((node, at) => at === 0 || view.get(Kind.node, catalogKey(node)) !== undefined);
  return (
    nodes.every((node) => permissions.allows('node', node, 'read')) &&
    permissions.allowsEvery('service', 'read')
  );
}

function lacksOnPage(caller: Caller, kind: MirrorKindName): Reply {
  return denied(caller, kind === 'kv' ? 'key' : kind === 'node' ? 'node' : 'service', 'read', '');
}

/** Node names of all gateways and light agents of this fleet. Nothing is copied from Consul for these nodes. */
function gatewayNodes({ gateway, agent, lightAgents }: RouteContext): readonly string[] {
  const others = [...agent.cluster.members(false), ...(lightAgents?.members() ?? [])].map(({ name }) => name);
  return [...new Set([gateway.nodeName, ...others])].toSorted(compareUtf8);
}

function sourceProblem(source: string): Reply | undefined {
  if (source === '') return failure(400, 'Missing source');
  if (source.length > sourceLengthMax) {
    return failure(400, `Invalid source: at most ${sourceLengthMax} characters`);
  }
  return undefined;
}

interface Page {
  readonly prefix: string;
  readonly after: string;
  readonly limit: number;
}

interface HeldEntry {
  readonly Key: string;
  readonly Term: number;
  readonly Timeline: number;
  readonly Stamp: number;
  readonly Deleted: boolean;
  readonly Digest: string;
}

/** Up to `limit` + 1 entries, so that the caller can tell whether there are more. */
function* heldKv(
  view: ReadView,
  { prefix, after, limit }: Page,
  digest: MirrorDigest,
): Steps<readonly HeldEntry[]> {
  const entries: HeldEntry[] = [];
  const from = compareUtf8(after, prefix) >= 0 && after !== '' ? `${after}\0` : prefix;
  for (const row of rowsInPages(view, Kind.kv, from, prefixEnd(prefix))) {
    if (entries.push(entryOf('kv', row, digest)) > limit) break;
    yield;
  }
  return entries;
}

/**
 * As `heldKv`, for catalog entries. Their registers are sorted by lower-case names, pages by names as written, so
 * each page reads all registers below the prefix. Digests are computed for the page only.
 */
function* heldCatalog(
  view: ReadView,
  kind: Exclude<MirrorKindName, 'kv'>,
  { prefix, after, limit }: Page,
  digest: MirrorDigest,
): Steps<readonly HeldEntry[]> {
  const { from, to } = catalogRange(kind, prefix);
  const first: { readonly key: string; readonly row: Row }[] = [];
  yield* forEach(rowsInPages(view, mirrorKinds[kind], from, to), (row) => {
    const key = wireKey(kind, row);
    if (!key.startsWith(prefix) || (after !== '' && compareUtf8(key, after) <= 0)) return;
    // Both orders are nearly the same, so the search from the end is short.
    first.splice(first.findLastIndex((other) => compareUtf8(other.key, key) <= 0) + 1, 0, { key, row });
    first.splice(limit + 1);
  });
  const entries: HeldEntry[] = [];
  yield* forEach(first, ({ row }) => entries.push(entryOf(kind, row, digest)));
  return entries;
}

/** The key of a register as this API writes it. */
function wireKey(kind: MirrorKindName, row: Row): string {
  return kind === 'kv' ? row.key : mirrorName(row);
}

function entryOf(kind: MirrorKindName, row: Row, digest: MirrorDigest): HeldEntry {
  return {
    Key: wireKey(kind, row),
    Term: row.term,
    Timeline: row.timeline,
    Stamp: row.stamp,
    Deleted: row.value === null,
    Digest: row.value === null ? '' : rowDigest(kind, row, digest),
  };
}

interface Refused {
  readonly Kind: string;
  readonly Key: string;
  readonly Why: string;
}

/** POST /v1/grapevine/mirror/apply — applies a batch and stores its progress in one commit. */
function applyRoute({ body, query, caller }: ApiRequest, context: RouteContext): RouteResult {
  const parsed = decodeJsonBody(body);
  if (!parsed.ok) return failure(400, `Request decode failed: ${parsed.error}`);
  const fields = new GoFields(parsed.value, 'MirrorApply');
  const source = fields.string('Source');
  const timeline = fields.int('Timeline');
  const cursors = fields.stringMap('Cursors');
  const items = objectsOf(fields.array('Records'));
  if (fields.problem !== undefined) return failure(400, `Request decode failed: ${fields.problem}`);
  const problem = sourceProblem(source);
  if (problem !== undefined) return problem;
  if (timeline < 0) return failure(400, 'Invalid Timeline: 0 or above is allowed');
  if (!items.ok) return failure(400, `Request decode failed: ${items.error}`);
  if (items.value.length > recordsMax) {
    return failure(413, `Too many records: ${items.value.length}, at most ${recordsMax} are taken`);
  }
  const records: MirrorRecord[] = [];
  const refused: Refused[] = [];
  const recordContext = {
    gatewayNodes: new Set(gatewayNodes(context).map((name) => name.toLowerCase())),
    valueBytesMax: context.limits.kvValueBytesMax,
    digest: context.mirrorDigest,
  };
  for (const item of items.value) {
    const record = new GoFields(item, 'MirrorRecord');
    const kind = record.string('Kind');
    const key = record.string('Key');
    const decoded = isMirrorKind(kind) ? decodeRecord(kind, record, recordContext) : unknownKind;
    if (decoded.ok) records.push(decoded.value);
    else refused.push({ Kind: kind, Key: key, Why: decoded.error });
  }
  const refusal =
    lacksForRecords(caller, context.view, records) ?? liveMigrationRefusal(context.view, source, records);
  if (refusal !== undefined) return refusal;
  return {
    kind: 'write',
    command: { kind: 'mirror-apply', source, timeline, records, cursors },
    reply: (outcome) => {
      if (outcome.kind === 'refused' || outcome.kind === 'not-owned') return refusalReply(outcome);
      if (outcome.kind !== 'mirror') return failure(500, `unexpected outcome ${outcome.kind}`);
      return json(applyAnswer(outcome, refused), query.has('pretty'));
    },
  };
}

const unknownKind = { ok: false, error: 'Kind must be kv, node, service or check' } as const;

function applyAnswer(outcome: MirrorApplied, refused: readonly Refused[]): object {
  return {
    Applied: outcome.applied,
    Unchanged: outcome.unchanged,
    Older: outcome.older,
    Refused: refused,
    Conflicts: outcome.conflicts.map(({ kind, key, held }) => ({
      Kind: nameOf(kind),
      Key: kind === Kind.kv ? key : key.replace(keySeparator, '/'),
      HeldTerm: held.term,
      HeldTimeline: held.timeline,
      HeldStamp: held.stamp,
    })),
  };
}

function nameOf(kind: Kind): string {
  return Object.entries(mirrorKinds).find(([, number]) => number === kind)?.[0] ?? '';
}

const note = "Grapevine's own, not Consul's: the target's side of `grapevine migrate`.";

export const mirrorRoutes: readonly Route[] = [
  {
    path: '/v1/grapevine/mirror/state',
    guard: needsOperator,
    methods: { GET: stateRoute },
    common: 'none',
    state: 'differs',
    note,
  },
  {
    path: '/v1/grapevine/mirror/held',
    guard: needsOperator,
    methods: { GET: heldRoute },
    common: 'none',
    state: 'differs',
    note,
  },
  {
    path: '/v1/grapevine/mirror/apply',
    guard: needsOperator,
    methods: { POST: applyRoute },
    common: 'none',
    bodyBytesMax: () => bodyBytesMax,
    bodyValuesMax: 500 * recordsMax,
    state: 'differs',
    note,
  },
];
