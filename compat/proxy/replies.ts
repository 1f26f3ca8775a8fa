import { Readable } from 'node:stream';
import type { ProxiedReply } from '../http/interceptor.ts';
import { failure, type Reply } from '../wire/http.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';

/** Headers of this gateway's connection to Consul, which mean nothing on the client's. */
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
  return failure(500, `rpc error making call: Consul did not respond: ${why}`);
}

/** An error of Consul that a client gets as Consul worded it. */
export function forwardedFailure(status: number, text: string): Reply {
  return { ...failure(status, text), isForwarded: true };
}

/** A reply of this gateway in the form of one that was forwarded. */
export function ownReply(reply: Reply): ProxiedReply {
  const body = typeof reply.body === 'string' ? Buffer.from(reply.body) : reply.body;
  const headers = ['Vary', 'Accept-Encoding'];
  if (reply.contentType !== undefined) headers.push('Content-Type', reply.contentType);
  for (const [name, value] of Object.entries(reply.headers ?? {})) headers.push(name, value);
  const { status, stored } = reply;
  headers.push('Content-Length', String(stored?.bytes ?? body.length));
  const head = { status, headers, ...(reply.isForwarded !== true && { isOwn: true as const }) };
  if (stored === undefined) return { ...head, body };
  const stream = Readable.from(scheduler.paced(stored.chunks()), { objectMode: false });
  return { ...head, body: stream.once('close', () => stored.release()) };
}

/** Consul's headers that go on to the client, as pairs in one list. */
export function passedHeaders(raw: readonly string[]): readonly string[] {
  return withoutHeaders(raw, hopByHop);
}

/** The value of a header in a list of alternating names and values. `name` is in lower case. */
export function headerOf(headers: readonly string[], name: string): string | undefined {
  const at = headers.findIndex((each, i) => i % 2 === 0 && each.toLowerCase() === name);
  return at < 0 ? undefined : headers[at + 1];
}

/** The headers without those of these names, which are in lower case. */
export function withoutHeaders(headers: readonly string[], names: ReadonlySet<string>): string[] {
  const kept: string[] = [];
  for (let at = 0; at + 1 < headers.length; at += 2) {
    const name = headers[at] as string;
    if (!names.has(name.toLowerCase())) kept.push(name, headers[at + 1] as string);
  }
  return kept;
}
