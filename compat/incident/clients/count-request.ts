import type { TxnOp } from '../../../src/state/kv/txn.ts';
import { isUnrestricted, type Caller } from '../../acl/access-control.ts';
import { nodeHeader, type ApiRequest } from '../../wire/http.ts';
import { isRefusal, type ResponseCount } from '../../wire/response-counts.ts';
import { clientHost } from '../client-host.ts';
import type { Client, ClientCounts, ClientRow } from './client-counts.ts';
import { usagePrefix } from './usage.ts';

// What a client's request adds to the counts. Writes that its token does not allow are no use of a key: they must not draw a zone
// to their region.

/** A migration's own keys. */
const ownKeys = '_gw/';

export function clientOf(request: ApiRequest): Client {
  const address = request.remoteAddress;
  const host = clientHost(request.header(nodeHeader), request.header('x-forwarded-for'), address);
  return { token: tokenName(request.caller), host, address };
}

/** No secret is kept, so all tokens that do not exist share one name. */
function tokenName(caller: Caller): string {
  if (caller.accessorId !== '' || isUnrestricted(caller)) return caller.accessorId;
  return caller.refusal === undefined ? 'anonymous' : '(unknown token)';
}

/** Responses that are counted only once they are made: those of DNS, and those that a light agent has made itself. */
export function countResponses(
  counts: ClientCounts,
  { kind, outcome, count }: Pick<ResponseCount, 'kind' | 'outcome' | 'count'>,
  host: string,
): void {
  const row = counts.of({ token: '', host, address: host }, undefined);
  countRequests(row, kind, count);
  countOutcome(row, outcome, count);
}

export function countRequests({ present: { requests } }: ClientRow, kind: string, count: number): void {
  requests[kind] = (requests[kind] ?? 0) + count;
}

export function countOutcome({ present: { refused } }: ClientRow, outcome: string, count: number): void {
  if (outcome !== 'ok' && (outcome === '413' || outcome === '429' || isRefusal({ outcome })))
    refused[outcome] = (refused[outcome] ?? 0) + count;
}

/** A request to `/v1/kv/`. `isOwnDatacenter`: it is for the keys of this datacenter. */
export function countKeyRequest(
  counts: ClientCounts,
  request: ApiRequest,
  isOwnDatacenter = true,
): ClientRow {
  const { method, query, rest: key } = request;
  const isPlain = query.raw === '';
  // Programs list their folder with and without its slash.
  const isFolder = !isPlain && method === 'GET' && query.has('recurse') && key !== '' && !key.endsWith('/');
  const row = counts.of(clientOf(request), usagePrefix(isFolder ? `${key}/` : key));
  if (!isOwnDatacenter || key.startsWith(ownKeys)) return row;
  const { uses } = row;
  if (method === 'GET') {
    uses.reads += 1;
    if (isPlain) return row;
    if (query.has('consistent')) uses.consistent += 1;
    if (query.has('stale')) uses.stale += 1;
    if (Number(query.get('index')) > 0) uses.blocking += 1;
  } else if (mayWrite(request, key)) {
    uses.writes += 1;
    if (query.has('acquire') || query.has('release')) uses.locks += 1;
    if (method === 'DELETE' && query.has('recurse')) counts.tie([], treeOf(key));
  }
  return row;
}

const readVerbs: ReadonlySet<string> = new Set([
  'get',
  'get-or-empty',
  'get-tree',
  'check-index',
  'check-session',
  'check-not-exists',
]);

export function countTxn(counts: ClientCounts, request: ApiRequest, all: readonly TxnOp[]): void {
  const ops = all.flatMap((op) => (op.kind === 'kv' && !op.key.startsWith(ownKeys) ? [op] : []));
  const writes = ops.filter(({ verb }) => !readVerbs.has(verb));
  if (!writes.every(({ key }) => mayWrite(request, key))) return;
  const client = clientOf(request);
  const prefixes = ops.map(({ key }) => usagePrefix(key));
  for (const prefix of new Set(prefixes)) counts.of(client, prefix).uses.transactions += 1;
  for (const { key, verb } of ops) {
    const { uses } = counts.of(client, usagePrefix(key));
    uses[readVerbs.has(verb) ? 'reads' : 'writes'] += 1;
    if (verb === 'lock' || verb === 'unlock') uses.locks += 1;
  }
  // One owner decides a transaction that writes, also for the keys that it only checks.
  if (writes.length > 0)
    counts.tie(
      prefixes,
      ops.flatMap(({ key, verb }) => (verb.endsWith('-tree') ? treeOf(key) : [])),
    );
}

/** A tree that is deeper than prefixes are counted lies within one of them, so it forces no two prefixes into one zone. */
function treeOf(key: string): readonly string[] {
  return key.includes('/', usagePrefix(key).length) ? [] : [key.slice(0, 256)];
}

/** While a gateway cannot tell what a token allows, Consul decides, and the write counts. */
function mayWrite({ caller }: ApiRequest, key: string): boolean {
  return caller.refusal === undefined
    ? caller.permissions.allows('key', key, 'write')
    : caller.refusal.status === 500;
}
