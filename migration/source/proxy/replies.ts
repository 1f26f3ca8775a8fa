import { IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import type { ProxiedReply } from '../../../compat/http/interceptor.ts';
import { failure, type Reply } from '../../../compat/wire/http.ts';
import { concatInSlices } from '../../ports/slices.ts';

/** Headers of this gateway's connection to the source, which mean nothing on the client's. */
const hopByHop: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'proxy-authenticate',
  'proxy-authorization',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
]);

/** What a Consul agent says when it cannot reach a server. Clients retry a 500. */
export function unreachable(why: string): Reply {
  return failure(500, `rpc error making call: the source Consul did not answer: ${why}`);
}

/** A reply of this gateway in the form of one that was passed on. */
export function ownReply(reply: Reply): ProxiedReply {
  const body = typeof reply.body === 'string' ? Buffer.from(reply.body) : reply.body;
  const headers = ['Vary', 'Accept-Encoding'];
  if (reply.contentType !== undefined) headers.push('Content-Type', reply.contentType);
  for (const [name, value] of Object.entries(reply.headers ?? {})) headers.push(name, value);
  const { status, stored } = reply;
  headers.push('Content-Length', String(stored?.bytes ?? body.length));
  if (stored === undefined) return { status, headers, body };
  const stream = Readable.from(stored.chunks(), { objectMode: false });
  return { status, headers, body: stream.once('close', () => stored.release()) };
}

/** The source's headers that go on to the client, as pairs in one list. */
export function passedHeaders(raw: readonly string[]): readonly string[] {
  const kept: string[] = [];
  for (let at = 0; at + 1 < raw.length; at += 2) {
    const name = raw[at] as string;
    if (!hopByHop.has(name.toLowerCase())) kept.push(name, raw[at + 1] as string);
  }
  return kept;
}

/** The body if all of it has arrived, as most have with their headers. Iterating over a stream takes much longer. */
function arrived(stream: Readable, bytesMax: number): Buffer | undefined {
  if (!(stream instanceof IncomingMessage) || !stream.complete || stream.destroyed) return undefined;
  if (stream.readableLength > bytesMax) return undefined;
  const body = stream.read(stream.readableLength) as Buffer | null;
  // Its end frees the connection.
  stream.resume();
  return body ?? Buffer.alloc(0);
}

/** The body in one piece, or as a stream where it is longer than `bytesMax`. */
export async function beginning(
  stream: Readable,
  bytesMax: number,
): Promise<Buffer | AsyncIterable<Uint8Array>> {
  const whole = arrived(stream, bytesMax);
  if (whole !== undefined) return whole;
  const chunks: Buffer[] = [];
  let bytes = 0;
  const rest = (stream as AsyncIterable<Buffer>)[Symbol.asyncIterator]();
  while (bytes <= bytesMax) {
    // oxlint-disable-next-line no-await-in-loop -- one chunk comes after the other
    const next = await rest.next();
    if (next.done === true) return chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks);
    chunks.push(next.value);
    bytes += next.value.length;
  }
  return (async function* () {
    yield* chunks;
    yield* { [Symbol.asyncIterator]: () => rest };
  })();
}

export const tooLarge = 'the answer is too large';

/** Rejects with `tooLarge` where the body is longer than that. */
export async function wholeBody(stream: Readable, bytesMax: number): Promise<Buffer> {
  const whole = arrived(stream, bytesMax);
  if (whole !== undefined) return whole;
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of stream as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw new Error(tooLarge);
    chunks.push(chunk);
  }
  return chunks.length === 1 ? (chunks[0] as Buffer) : concatInSlices(chunks);
}
