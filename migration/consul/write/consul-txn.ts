import { isJsonObject, parseJson, renderJsonString, type JsonObject } from '../../../compat/wire/go-json.ts';
import { base64 } from '../../../compat/wire/kv-json.ts';
import type { KvDelete, KvPut } from '../../../src/state/kv/kv.ts';
import type { KvEntry } from '../read/consul-reader.ts';

// Every write at Consul is a transaction: first the checks of term keys, then the operations, then keys that are set along with
// them. Consul does not return the index of a deletion. It does return the index of a key that is set in the same transaction,
// which is the same index.

/** The longest transaction that Consul takes by default: `txn_max_req_len`, or `kv_max_value_size` where that is more. */
export const txnBytesMax = 512 * 1024;

/** A transaction with it fails unless the key at Consul still has this index. */
export interface IndexCheck {
  readonly key: string;
  readonly index: number;
}

/** A key that is set in any case. */
export interface SetOp {
  readonly key: string;
  readonly value: string;
}

/** The body of a transaction. `ops` are JSON texts. */
export function txnBody(
  checks: readonly IndexCheck[],
  ops: readonly string[],
  sets: readonly SetOp[],
): string {
  const first = checks.map(
    ({ key, index }) => `{"KV":{"Verb":"check-index","Key":${renderJsonString(key)},"Index":${index}}}`,
  );
  const last = sets.map(
    ({ key, value }) =>
      `{"KV":{"Verb":"set","Key":${renderJsonString(key)},"Value":"${base64(Buffer.from(value))}"}}`,
  );
  return `[${[...first, ...ops, ...last].join(',')}]`;
}

/** A client's PUT as an operation. `index`: what a `cas` compares with, in Consul's numbers. */
export function putOp({ key, flags, value, mode }: KvPut, index: bigint): string {
  const rest = `"Key":${renderJsonString(key)},"Value":"${base64(value)}","Flags":${flags}`;
  switch (mode.kind) {
    case 'plain':
      return `{"KV":{"Verb":"set",${rest}}}`;
    case 'cas':
      return `{"KV":{"Verb":"cas",${rest},"Index":${index}}}`;
    case 'acquire':
      return `{"KV":{"Verb":"lock",${rest},"Session":${renderJsonString(mode.session)}}}`;
    case 'release':
      return `{"KV":{"Verb":"unlock",${rest},"Session":${renderJsonString(mode.session)}}}`;
  }
}

/** A client's DELETE as an operation. `index`: as in `putOp`. */
export function deleteOp(command: KvDelete, index: bigint): string {
  if (command.kind === 'kv-delete-tree') {
    return `{"KV":{"Verb":"delete-tree","Key":${renderJsonString(command.prefix)}}}`;
  }
  const key = renderJsonString(command.key);
  if (command.cas === undefined) return `{"KV":{"Verb":"delete","Key":${key}}}`;
  return `{"KV":{"Verb":"delete-cas","Key":${key},"Index":${index}}}`;
}

export interface TxnError {
  readonly opIndex: number;
  readonly what: string;
}

export type TxnAnswer =
  | { readonly kind: 'done'; readonly results: readonly JsonObject[] }
  | { readonly kind: 'failed'; readonly errors: readonly TxnError[] }
  | { readonly kind: 'other' };

/** `other`: the response is not the result of a transaction, but for example an error of the agent. */
export function readTxnAnswer(status: number, text: string): TxnAnswer {
  if (status !== 200 && status !== 409) return { kind: 'other' };
  const parsed = parseJson(text);
  if (!parsed.ok || !isJsonObject(parsed.value)) return { kind: 'other' };
  const { Results: results, Errors: errors } = parsed.value;
  if (status === 200) {
    if (results === null || results === undefined) return { kind: 'done', results: [] };
    if (!Array.isArray(results) || !results.every((item): item is JsonObject => isJsonObject(item))) {
      return { kind: 'other' };
    }
    return { kind: 'done', results };
  }
  if (!Array.isArray(errors)) return { kind: 'other' };
  return {
    kind: 'failed',
    errors: errors.map((item) => {
      const { OpIndex: opIndex, What: what } = isJsonObject(item) ? item : {};
      return {
        opIndex: typeof opIndex === 'number' ? opIndex : -1,
        what: typeof what === 'string' ? what : '',
      };
    }),
  };
}

/** The entry that a result is about. `value` is what was written: Consul does not repeat it. */
export function entryOf(result: JsonObject | undefined, value: Uint8Array): KvEntry | undefined {
  const kv = result?.['KV'];
  if (!isJsonObject(kv)) return undefined;
  const { Key: key, Flags: flags, Session: session, LockIndex: lockIndex } = kv;
  const { CreateIndex: createIndex, ModifyIndex: modifyIndex } = kv;
  if (typeof key !== 'string' || typeof modifyIndex !== 'number' || typeof createIndex !== 'number') {
    return undefined;
  }
  return {
    key,
    value,
    createIndex,
    modifyIndex,
    flags: typeof flags === 'bigint' ? flags : BigInt(typeof flags === 'number' ? flags : 0),
    session: typeof session === 'string' ? session : '',
    lockIndex: typeof lockIndex === 'number' ? lockIndex : 0,
  };
}

/** Whether the text of an error, or of a response, says that the token may not do this. */
export function isDenied(what: string): boolean {
  return what.includes('Permission denied') || what.includes('ACL not found');
}

/** Whether the text of an operation's error says that the key is in its lock-delay. */
export function isLockDelay(what: string): boolean {
  return what.endsWith(' due to lock delay');
}

/**
 * Consul's response to a PUT or DELETE whose operation fails in a transaction with this text: the body `false`, or 500 with
 * the text returned here. Undefined: the text is not known (Consul 1.8.7 has these).
 */
export function plainAnswerOf(what: string): false | string | undefined {
  if (
    what.endsWith(', index is stale') ||
    what.endsWith(', lock is already held') ||
    isLockDelay(what) ||
    what.endsWith(", lock isn't held, or is held by another session")
  ) {
    return false;
  }
  const is500 =
    what === 'missing session' ||
    what.startsWith('invalid session ') ||
    what.startsWith('failed session lookup: ');
  return is500 ? what : undefined;
}
