import type { EventEmitter } from 'node:events';
import { countReply } from '../records/count-client.ts';
import { ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import { gzip } from 'node:zlib';
import { MultiplexedResponse } from '../multiplex/response.ts';
import { headerOf, withoutHeaders } from '../../proxy/replies.ts';
import type { Reply, StoredBody } from '../../wire/http.ts';
import { unpooled } from '../../wire/unpooled.ts';
import type { ProxiedReply } from '../interceptor.ts';
import { paceOf } from './pace.ts';
import { PlainResponse } from '../plain/plain-response.ts';
import { sendChunks } from './send-chunks.ts';
import type { SharedAnswer } from '../../watch/live-queries.ts';
import type { HttpRequest, HttpResponse } from '../exchange.ts';
import { assert } from '../../../src/kernel/assert.ts';
import { wholeBody } from '../../proxy/bodies.ts';

/** Smaller bodies are not compressed (as in Consul since 1.9). */
export const gzipBytesMin = 1400;

export function acceptsGzip(req: Pick<HttpRequest, 'headers'>): boolean {
  const accepted = req.headers['accept-encoding'];
  return accepted !== undefined && /(^|[\s,])gzip(\s*;\s*q=(?!0(\.0*)?\s*(,|$))|[\s,]|$)/.test(accepted);
}

/** Header names and values, alternating. That is the form that `writeHead` takes without copying. */
export type FlatHeaders = string[];

export function pushHeaders(into: FlatHeaders, headers: Readonly<Record<string, string>> | undefined): void {
  if (headers === undefined) return;
  for (const name of Object.keys(headers)) into.push(name, headers[name] as string);
}

/** Sends a finished reply. `headers` are those that the caller adds to the reply's own. */
export function writeReply(req: HttpRequest, res: HttpResponse, reply: Reply, headers: FlatHeaders): void {
  if (reply.contentType !== undefined) headers.push('Content-Type', reply.contentType);
  pushHeaders(headers, reply.headers);
  countReply(res, reply.status, reply.body);
  res.onReply?.(headers, reply.stored === undefined ? reply.body : undefined);
  if (reply.stored !== undefined) {
    sendStored(req, res, reply.status, headers, reply.stored);
    reply.stored.release();
  } else if (reply.body.length >= gzipBytesMin && (acceptsGzip(req) || res instanceof MultiplexedResponse))
    sendBytes(req, res, reply.status, headers, bytesOf(reply.body));
  else send(res, reply.status, headers, reply.body, byteLength(reply.body));
}

/** Sends a response that several clients may share: its bytes and its compressed form are made once. */
export function writeShared(
  req: HttpRequest,
  res: HttpResponse,
  shared: SharedAnswer,
  headers: FlatHeaders,
): void {
  const { answer, stored } = shared;
  if (answer.contentType !== undefined) headers.push('Content-Type', answer.contentType);
  pushHeaders(headers, answer.headers);
  countReply(res, answer.status, answer.body);
  res.onReply?.(headers, stored === undefined ? answer.body : undefined);
  if (stored !== undefined) {
    sendStored(req, res, answer.status, headers, stored);
    return;
  }
  if (answer.body.length < gzipBytesMin) {
    send(res, answer.status, headers, answer.body, (shared.byteLength ??= byteLength(answer.body)));
    return;
  }
  // Long text is encoded once for all clients. Short text is sent as a string, in one packet with its headers.
  sendBytes(req, res, answer.status, headers, (shared.bytes ??= unpooled(bytesOf(answer.body))));
}

/** The compressed form of bodies. Undefined: it could not be made. */
const gzips = new WeakMap<Uint8Array, Promise<Buffer | undefined>>();

export function gzipped(body: Uint8Array): Promise<Buffer | undefined> {
  const made =
    gzips.get(body) ??
    new Promise((resolve) =>
      gzip(body, { level: 1 }, (error, bytes) => resolve(error === null ? unpooled(bytes) : undefined)),
    );
  gzips.set(body, made);
  return made;
}

/** Sends a body that is worth compressing, and that many clients may get at once. */
function sendBytes(
  req: HttpRequest,
  res: HttpResponse,
  status: number,
  headers: FlatHeaders,
  body: Uint8Array,
): void {
  if (res instanceof MultiplexedResponse && res.sendDifference(status, headers, body)) return;
  const sendAs = (bytes = body): void => {
    if (bytes !== body) headers.push('Content-Encoding', 'gzip');
    paceOf(body).run(bytes.length, () => send(res, status, headers, bytes, bytes.length));
  };
  if (acceptsGzip(req)) void gzipped(body).then(sendAs);
  else sendAs();
}

/** Beginning a stream takes as long as sending this many bytes. */
const streamBytes = 64 * 1024;

/** Sends a long body at the speed of its reader. If that breaks off, so does the connection. */
function sendStored(
  req: HttpRequest,
  res: HttpResponse,
  status: number,
  headers: FlatHeaders,
  stored: StoredBody,
): void {
  if (res instanceof MultiplexedResponse && res.sendDifference(status, headers, stored)) return;
  const pace = paceOf(stored);
  // The stored body also keeps its compressed form.
  stored.retain();
  const sendAs = (body: StoredBody): void => {
    if (res.destroyed || res.headersSent) {
      stored.release();
      return;
    }
    if (body !== stored) headers.push('Content-Encoding', 'gzip');
    headers.push('Content-Length', String(body.bytes));
    res.writeHead(status, headers);
    void sendChunks(res, pace.of(body.chunks())).then(() => stored.release());
  };
  const form = acceptsGzip(req) ? stored.gzipped().catch(() => stored) : Promise.resolve(stored);
  void form.then((body) => pace.run(streamBytes, () => sendAs(body)));
}

/** Sends a response of Consul with its own status and headers only. */
export function writeProxied(res: HttpResponse, passed: ProxiedReply): void {
  const { body } = passed;
  countReply(res, passed.status, body);
  res.onReply?.(passed.headers, body instanceof Uint8Array ? body : undefined);
  // Blocking queries that share one at Consul get the same bytes.
  if (body instanceof Uint8Array) paceOf(body).run(body.length, () => sendProxied(res, passed));
  else sendProxied(res, passed);
}

const ownHeaders: ReadonlySet<string> = new Set(['date', 'content-length']);

function sendProxied(res: HttpResponse, { status, headers, body }: ProxiedReply): void {
  if (res.destroyed || res.headersSent) {
    if (body instanceof Readable) body.destroy();
    return;
  }
  if (res instanceof PlainResponse) {
    const others = withoutHeaders(headers, ownHeaders);
    const sendWhole = (whole: Uint8Array): void => send(res, status, others, whole, whole.length);
    if (body instanceof Uint8Array) sendWhole(body);
    else wholeBody(body, Infinity).then(sendWhole, () => res.destroy());
    return;
  }
  if (res instanceof MultiplexedResponse) {
    const isPlain = body instanceof Uint8Array && headerOf(headers, 'content-encoding') === undefined;
    if (isPlain && res.sendDifference(status, withoutHeaders(headers, ownHeaders), body)) return;
    res.writeHead(status, headers);
  } else {
    assert(res instanceof ServerResponse, 'an unknown kind of response');
    res.sendDate = !headers.some((name, at) => at % 2 === 0 && name.toLowerCase() === 'date');
    res.writeHead(status, [...headers]);
  }
  if (body instanceof Readable) (res as EventEmitter).once('close', () => body.destroy());
  if (body instanceof Uint8Array) res.end(body);
  else void sendChunks(res, body);
}

function byteLength(body: string | Uint8Array): number {
  return typeof body === 'string' ? Buffer.byteLength(body) : body.length;
}

function bytesOf(body: string | Uint8Array): Uint8Array {
  return typeof body === 'string' ? Buffer.from(body) : body;
}

function send(
  res: HttpResponse,
  status: number,
  headers: FlatHeaders,
  body: string | Uint8Array,
  contentLength: number,
): void {
  if (res.destroyed || res.headersSent) return;
  headers.push('Content-Length', String(contentLength));
  res.writeHead(status, headers);
  res.end(body);
}
