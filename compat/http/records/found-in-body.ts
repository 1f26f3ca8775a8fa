import { constants, gunzipSync } from 'node:zlib';
import { isJsonObject, type JsonValue } from '../../wire/go-json.ts';
import { decodeJsonBody } from '../../wire/json-body.ts';
import type { Asker } from '../../wire/response-counts.ts';

// What the body of a response says that its client has found, or failed to write.

const emptyBytesMax = 'null\n'.length;
/** Holds the name of a service, and what follows it. */
const headBytes = 400;
/** `/v1/catalog/node-services` has an object around the node that it did not find. */
const noNodeBytesMax = 128;

/** Whether a body is `[]`, `{}`, `null`, or an object without its node. */
export function isEmptyCatalog(body: string | Uint8Array): boolean {
  if (body.length <= emptyBytesMax) return true;
  if (body.length > noNodeBytesMax) return false;
  const head = headOf(body);
  return head.length <= emptyBytesMax || /^\{\s*"Node":\s*null/.test(head);
}

/** Undefined: it is no result of a query. */
export function queryResultOf(
  body: string | Uint8Array,
): { readonly service: string; readonly isEmpty: boolean } | undefined {
  const found = /^\{\s*"Service":\s*"([^"\\]+)",[^[]*?"Nodes":\s*(\[\s*\]|null)?/.exec(headOf(body));
  return found === null
    ? undefined
    : { service: encodeURIComponent(found[1] ?? ''), isEmpty: found[2] !== undefined };
}

export function isFalse(body: string | Uint8Array): boolean {
  return (typeof body === 'string' ? body : headOf(body)).startsWith('false');
}

const casVerbs: ReadonlySet<unknown> = new Set(['cas', 'delete-cas', 'check-index']);
const lockVerbs: ReadonlySet<unknown> = new Set(['lock', 'unlock', 'check-session']);
/** A longer transaction is not parsed again. */
const txnBytesMax = 64 * 1024;

/** The condition on a key for which a transaction was rolled back. Undefined: it failed for another reason. */
export function failedConditionOf(request: Uint8Array, response: string | Uint8Array): Asker['failedWrite'] {
  const at = /"OpIndex":\s*(\d+)/.exec(headOf(response))?.[1];
  const parsed = at === undefined || request.length > txnBytesMax ? undefined : decodeJsonBody(request);
  const operations: readonly JsonValue[] =
    parsed?.ok === true && Array.isArray(parsed.value) ? parsed.value : [];
  const operation = fieldOf(operations[Number(at)], 'kv');
  const [verb, key] = [fieldOf(operation, 'verb'), fieldOf(operation, 'key')];
  if (typeof key !== 'string') return undefined;
  if (casVerbs.has(verb)) return { key, index: Number(fieldOf(operation, 'index') ?? 0) };
  return lockVerbs.has(verb) ? { key } : undefined;
}

/** Whether a transaction was rolled back because its token lacks a permission. */
export function isDeniedTxn(response: string | Uint8Array): boolean {
  return /"What":\s*"Permission denied/.test(headOf(response));
}

/** Whether a gateway has refused a transaction because its keys have two owners. Long keys come before those words. */
export function isSplitTxn(response: string | Uint8Array): boolean {
  if (!/^\{\s*"Results":\s*null/.test(headOf(response))) return false;
  const body = Buffer.from(response);
  return ['needs all of its keys under one owner', 'needs keys that have two owners'].some((words) =>
    body.includes(words),
  );
}

/** Go matches names in any case. */
function fieldOf(object: JsonValue | undefined, name: string): JsonValue | undefined {
  return Object.entries(isJsonObject(object) ? object : {}).find(([key]) => key.toLowerCase() === name)?.[1];
}

/** Consul before 1.9 compresses even `[]`. */
function headOf(body: string | Uint8Array): string {
  if (typeof body === 'string') return Buffer.from(body.slice(0, headBytes)).toString();
  const head = Buffer.from(body.buffer, body.byteOffset, Math.min(body.length, headBytes));
  if (head[0] !== 0x1f || head[1] !== 0x8b) return head.toString();
  try {
    return gunzipSync(head, { finishFlush: constants.Z_SYNC_FLUSH }).toString('utf8', 0, headBytes);
  } catch {
    return head.toString();
  }
}
