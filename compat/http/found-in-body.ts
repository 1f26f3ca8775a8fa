import { constants, gunzipSync } from 'node:zlib';

// What the body of a response to a read of the catalog, or to a prepared query, says that its client has found.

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
