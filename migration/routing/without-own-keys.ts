import { Readable } from 'node:stream';
import { createGunzip, createGzip } from 'node:zlib';
import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import { headerOf, withoutHeaders } from '../../compat/proxy/replies.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import { isComma, ItemEnds } from '../consul/read/json-list.ts';
import { gatewayKeys } from '../consul/rules/gateway-keys.ts';
import { Chunks } from '../../src/kernel/chunks.ts';

// The gateways keep keys of their own at Consul. A client that lists all keys would delete them, or take them for a change.

const covers = (prefix: string): boolean => gatewayKeys.startsWith(prefix) && prefix !== gatewayKeys;

/** Whether Consul's response may have the gateways' keys, although the client has not asked for them. */
export function mayListOwnKeys({ method, path, rest, query, body }: ApiRequest): boolean {
  if (path === '/v1/txn')
    return (
      Buffer.from(body.buffer, body.byteOffset, body.length).includes('get-tree') && readsTreeAround(body)
    );
  return method === 'GET' && (query.has('recurse') || query.has('keys')) && covers(rest);
}

function readsTreeAround(body: Uint8Array): boolean {
  const fields = (object: unknown): Record<string, unknown> =>
    Object.fromEntries(Object.entries(object ?? {}).map(([name, value]) => [name.toLowerCase(), value]));
  try {
    const ops = (JSON.parse(Buffer.from(body).toString()) as readonly unknown[]).map((op) =>
      fields(fields(op)['kv']),
    );
    const keys = ops.map(({ key }) => (typeof key === 'string' ? key : ''));
    return (
      !keys.some((key) => key.startsWith(gatewayKeys)) &&
      ops.some(({ verb }, at) => verb === 'get-tree' && covers(keys[at] ?? ''))
    );
  } catch {
    return false;
  }
}

const changedHeaders: ReadonlySet<string> = new Set(['content-length', 'content-encoding']);
/** A list up to this size is sent with its length, and may turn into a 404. */
const wholeBytesMax = 1024 * 1024;

/** A long list stays a stream. */
export async function withoutOwnKeys(
  reply: ProxiedReply,
  { path, rest, query }: ApiRequest,
): Promise<ProxiedReply> {
  if (reply.status !== 200) return reply;
  const raw = Readable.from(reply.body instanceof Uint8Array ? [reply.body] : reply.body);
  const isCompressed = headerOf(reply.headers, 'content-encoding') === 'gzip';
  const plain = isCompressed ? raw.compose(createGunzip()) : raw;
  const filter = new ListFilter();
  const chunks: AsyncIterator<Buffer> = plain[Symbol.asyncIterator]();
  const headers = withoutHeaders(reply.headers, changedHeaders);
  const first = new Chunks();
  let next = chunks.next();
  for (; first.bytes <= wholeBytesMax; next = chunks.next()) {
    // A response that breaks off at Consul does so for the client too, in the stream below.
    const got = await next.catch(() => undefined);
    if (got === undefined) break;
    if (got.done === true) {
      // Consul has no 404 for the names at the top level.
      const isMissing = filter.kept === 0 && path !== '/v1/txn' && !(query.has('keys') && rest === '');
      const body = Buffer.concat(isMissing ? [] : first.take());
      return {
        ...reply,
        status: isMissing ? 404 : 200,
        headers: [...headers, 'Content-Length', String(body.length)],
        body,
      };
    }
    first.push(filter.push(got.value));
  }
  // The stream may be read later, or never.
  next.catch(() => undefined);
  async function* all(): AsyncIterable<Uint8Array> {
    yield* first.take();
    for (let got = await next; got.done !== true; got = await chunks.next()) yield filter.push(got.value);
  }
  const body = Readable.from(all()).once('close', () => plain.destroy());
  if (!isCompressed) return { ...reply, headers, body };
  // A composed stream emits an error when it is destroyed, also if nobody has read it. A reader still gets every error.
  const packed = body.compose(createGzip()).on('error', () => undefined);
  return { ...reply, headers: [...headers, 'Content-Encoding', 'gzip'], body: packed };
}

/** Consul writes the key of an entry before its value. A name, an entry and the result of a transaction begin so. */
const ownItem = new RegExp(`^\\s*(?:\\{[^]{0,80}?"Key":\\s*)?"${gatewayKeys}`);

/** Removes the gateways' keys from the first list in a JSON text that comes in chunks. All other bytes stay as they are. */
class ListFilter {
  kept = 0;
  #position: 'before' | 'inside' | 'after' = 'before';
  readonly #ends = new ItemEnds(true);
  readonly #item = new Chunks();

  push(bytes: Uint8Array): Buffer {
    const chunk = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    const out: Buffer[] = [];
    let from = 0;
    if (this.#position === 'before') {
      from = chunk.indexOf('[') + 1;
      if (from === 0) return chunk;
      out.push(chunk.subarray(0, from));
      this.#position = 'inside';
    }
    while (this.#position === 'inside') {
      const end = this.#ends.next(chunk, from);
      if (end < 0) break;
      this.#endItem(chunk.subarray(from, end), out);
      if (isComma(chunk[end])) from = end + 1;
      else [from, this.#position] = [end, 'after'];
    }
    (this.#position === 'inside' ? this.#item : out).push(chunk.subarray(from));
    return Buffer.concat(out);
  }

  #endItem(last: Buffer, out: Buffer[]): void {
    const item = this.#item.bytes === 0 ? last : Buffer.concat([...this.#item.take(), last]);
    const head = item.toString('latin1', 0, 128);
    if (head.trim() === '' || ownItem.test(head)) return;
    out.push(...(this.kept++ > 0 ? [separator] : []), item);
  }
}

const separator = Buffer.from(',');
