import { indentJson } from '../../compat/wire/go-indent.ts';
import { isJsonObject, renderJson, type JsonObject, type JsonValue } from '../../compat/wire/go-json.ts';
import { jsonType, type Reply } from '../../compat/wire/http.ts';
import type { TxnOp } from '../../src/state/kv/txn.ts';
import type { KvEntry } from '../consul/read/consul-reader.ts';
import { entryOf, type TxnError } from '../consul/write/consul-txn.ts';
import { keyTarget, treeTarget, type WriteTarget } from '../consul/rules/write-target.ts';

/** What a transaction of a client changes among keys. */
export function changesOf(ops: readonly TxnOp[]): {
  readonly targets: readonly WriteTarget[];
  readonly deletes: boolean;
} {
  const targets = new Set<WriteTarget>();
  let deletes = false;
  for (const op of ops) {
    if (op.kind !== 'kv') continue;
    if (op.verb === 'delete-tree') targets.add(treeTarget(op.key));
    else if (isSet(op.verb) || isDelete(op.verb)) targets.add(keyTarget(op.key));
    deletes ||= isDelete(op.verb) || op.verb === 'delete-tree';
  }
  return { targets: [...targets], deletes };
}

function isSet(verb: string): boolean {
  return verb === 'set' || verb === 'cas' || verb === 'lock' || verb === 'unlock';
}

function isDelete(verb: string): boolean {
  return verb === 'delete' || verb === 'delete-cas';
}

/** The state of the keys that a transaction named singly. Keys that it deleted as part of a tree are not included. */
export interface TxnEffects {
  readonly entries: readonly KvEntry[];
  readonly deleted: readonly string[];
  /** Keys that were set, and whose entry is not in the response. */
  readonly unclear: readonly string[];
}

/** All operations of a transaction share one index, and the last result for a key is its final state. */
export function effectsOf(ops: readonly TxnOp[], results: readonly JsonObject[]): TxnEffects {
  /** The value that was set last; null: the key was deleted last. */
  const last = new Map<string, Uint8Array | null>();
  for (const op of ops) {
    if (op.kind !== 'kv') continue;
    if (isSet(op.verb)) last.set(op.key, op.value);
    else if (isDelete(op.verb)) last.set(op.key, null);
    else if (op.verb === 'delete-tree') {
      for (const key of last.keys()) if (key.startsWith(op.key)) last.set(key, null);
    }
  }
  const found = new Map<string, JsonObject>();
  for (const result of results) {
    const kv = result['KV'];
    const key = isJsonObject(kv) ? kv['Key'] : undefined;
    if (typeof key === 'string') found.set(key, result);
  }
  const entries: KvEntry[] = [];
  const deleted: string[] = [];
  const unclear: string[] = [];
  for (const [key, value] of last) {
    if (value === null) {
      deleted.push(key);
      continue;
    }
    const entry = entryOf(found.get(key), value);
    if (entry === undefined) unclear.push(key);
    else entries.push(entry);
  }
  return { entries, deleted, unclear };
}

/** The operations of a body, with the indexes that Consul knows in place of those that the client knows. */
export function withSourceIndexes(
  items: readonly JsonValue[],
  sourceIndex: (key: string, index: bigint) => bigint,
): readonly JsonValue[] {
  return items.map((item) => {
    if (!isJsonObject(item)) return item;
    const [name, kv] = Object.entries(item).find(([field]) => field.toLowerCase() === 'kv') ?? [];
    if (name === undefined || !isJsonObject(kv)) return item;
    const field = (wanted: string): [string, JsonValue] | undefined =>
      Object.entries(kv).find(([each]) => each.toLowerCase() === wanted);
    const [indexName, index] = field('index') ?? [];
    const key = field('key')?.[1];
    if (indexName === undefined || typeof key !== 'string') return item;
    if (typeof index !== 'number' && typeof index !== 'bigint') return item;
    if (index <= 0 || !Number.isInteger(Number(index))) return item;
    const known = sourceIndex(key, BigInt(index));
    return known === BigInt(index) ? item : { ...item, [name]: { ...kv, [indexName]: known } };
  });
}

/** The response to a client's transaction, as Consul would give it to the client's operations alone. */
export function txnReply(results: readonly JsonObject[], pretty: boolean): Reply {
  return reply(200, `{"Results":${renderJson(results)},"Errors":null}`, pretty);
}

export function txnFailure(errors: readonly TxnError[], pretty: boolean): Reply {
  const shown = errors.map(({ opIndex, what }) => ({ OpIndex: opIndex, What: what }));
  return reply(409, `{"Results":null,"Errors":${renderJson(shown)}}`, pretty);
}

function reply(status: number, body: string, pretty: boolean): Reply {
  return { kind: 'reply', status, body: pretty ? indentJson(body) : body, contentType: jsonType };
}
