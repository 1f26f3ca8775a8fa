import type { ApiRequest } from '../../../compat/wire/http.ts';
import type { TxnOp } from '../../../src/state/kv/txn.ts';
import { isGatewayKey } from '../../consul/rules/gateway-keys.ts';
import { clientOf } from '../shadow/distinct-reads.ts';
import { usagePrefix, type UsageCounts } from './usage-counts.ts';

// What a client's request says about how it uses keys. Writes that its token does not allow are left out: they must not draw a
// zone to their region.

/** A request to `/v1/kv/`. */
export function countKeyRequest(counts: UsageCounts, request: ApiRequest): void {
  const { method, query, rest: key } = request;
  if (isGatewayKey(key) || (method !== 'GET' && !mayWrite(request, key))) return;
  const prefix = usagePrefix(key);
  const uses = counts.of(clientOf(request), prefix);
  if (method === 'GET') {
    uses.reads += 1;
    if (query.raw === '') return;
    if (query.has('consistent')) uses.consistent += 1;
    if (query.has('stale')) uses.stale += 1;
    if (Number(query.get('index')) > 0) uses.blocking += 1;
    return;
  }
  uses.writes += 1;
  if (query.has('acquire') || query.has('release')) uses.locks += 1;
  if (method === 'DELETE' && query.has('recurse')) counts.tie([], treeOf(key));
}

const readVerbs: ReadonlySet<string> = new Set([
  'get',
  'get-or-empty',
  'get-tree',
  'check-index',
  'check-session',
  'check-not-exists',
]);

export function countTxn(counts: UsageCounts, request: ApiRequest, all: readonly TxnOp[]): void {
  const ops = all.flatMap((op) => (op.kind === 'kv' && !isGatewayKey(op.key) ? [op] : []));
  const writes = ops.filter(({ verb }) => !readVerbs.has(verb));
  if (!writes.every(({ key }) => mayWrite(request, key))) return;
  const client = clientOf(request);
  const prefixes = ops.map(({ key }) => usagePrefix(key));
  for (const prefix of new Set(prefixes)) counts.of(client, prefix).transactions += 1;
  for (const { key, verb } of ops) {
    const uses = counts.of(client, usagePrefix(key));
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

/** A tree that is deeper than prefixes are counted lies within one of them, and ties nothing. */
function treeOf(key: string): readonly string[] {
  return key.includes('/', usagePrefix(key).length) ? [] : [key.slice(0, 256)];
}

/** While a gateway cannot tell what a token allows, Consul decides, and the write counts. */
function mayWrite({ caller }: ApiRequest, key: string): boolean {
  return caller.refusal === undefined
    ? caller.rights.allows('key', key, 'write')
    : caller.refusal.status === 500;
}
