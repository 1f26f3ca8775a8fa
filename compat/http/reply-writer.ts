import type { IncomingMessage, ServerResponse } from 'node:http';
import { pipeline, Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { gzip } from 'node:zlib';
import type { Reply, StoredBody } from '../wire/http.ts';
import type { ProxiedReply } from './interceptor.ts';
import { PlainResponse } from './plain-response.ts';
import type { SharedAnswer } from '../watch/live-queries.ts';

/** Smaller bodies are not compressed (as in Consul since 1.9). */
export const gzipBytesMin = 1400;

export function acceptsGzip(req: IncomingMessage): boolean {
  const accepted = req.headers['accept-encoding'];
  return accepted !== undefined && /(^|[\s,])gzip(\s*;\s*q=(?!0(\.0*)?\s*(,|$))|[\s,]|$)/.test(accepted);
}

/** Header names and values in turn, the form that `writeHead` takes without copying. */
export type FlatHeaders = string[];

export function pushHeaders(into: FlatHeaders, headers: Readonly<Record<string, string>> | undefined): void {
  if (headers === undefined) return;
  for (const name of Object.keys(headers)) into.push(name, headers[name] as string);
}

/** Sends a finished reply. `headers` are those that the caller adds to the reply's own. */
export function writeReply(
  req: IncomingMessage,
  res: ServerResponse,
  reply: Reply,
  headers: FlatHeaders,
): void {
  if (reply.contentType !== undefined) headers.push('Content-Type', reply.contentType);
  pushHeaders(headers, reply.headers);
  if (reply.stored !== undefined) {
    sendStored(req, res, reply.status, headers, reply.stored);
    reply.stored.release();
  } else if (reply.body.length >= gzipBytesMin && acceptsGzip(req))
    sendCompressed(res, reply.status, headers, reply.body);
  else send(res, reply.status, headers, reply.body, byteLength(reply.body));
}

/** Sends an answer that several clients may share: its bytes and its compressed form are made once. */
export function writeShared(
  req: IncomingMessage,
  res: ServerResponse,
  shared: SharedAnswer,
  headers: FlatHeaders,
): void {
  const { answer, stored } = shared;
  if (answer.contentType !== undefined) headers.push('Content-Type', answer.contentType);
  pushHeaders(headers, answer.headers);
  if (stored !== undefined) {
    sendStored(req, res, answer.status, headers, stored);
    return;
  }
  if (answer.body.length < gzipBytesMin) {
    send(res, answer.status, headers, answer.body, (shared.byteLength ??= byteLength(answer.body)));
    return;
  }
  if (acceptsGzip(req)) {
    if (shared.gzipped !== undefined) {
      headers.push('Content-Encoding', 'gzip');
      send(res, answer.status, headers, shared.gzipped, shared.gzipped.length);
      return;
    }
    sendCompressed(res, answer.status, headers, answer.body, (gzipped) => {
      shared.gzipped = gzipped;
    });
    return;
  }
  // Long text is encoded once for all clients. Short text is sent as a string, in one packet with its headers.
  const bytes = (shared.bytes ??= typeof answer.body === 'string' ? Buffer.from(answer.body) : answer.body);
  send(res, answer.status, headers, bytes, bytes.length);
}

/** Sends a long body at the speed of its reader. If that breaks off, so does the connection. */
function sendStored(
  req: IncomingMessage,
  res: ServerResponse,
  status: number,
  headers: FlatHeaders,
  stored: StoredBody,
): void {
  const sendBody = (body: StoredBody): void => {
    body.hold();
    if (res.destroyed || res.headersSent) {
      body.release();
      return;
    }
    headers.push('Content-Length', String(body.bytes));
    res.writeHead(status, headers);
    pipeline(Readable.from(body.chunks(), { objectMode: false }), res, (error) => {
      body.release();
      if (error) res.destroy();
    });
  };
  if (!acceptsGzip(req)) {
    sendBody(stored);
    return;
  }
  stored.hold();
  stored
    .gzipped()
    .then(
      (gzipped) => {
        headers.push('Content-Encoding', 'gzip');
        sendBody(gzipped);
      },
      () => sendBody(stored),
    )
    .finally(() => stored.release());
}

/** Sends an answer of the source Consul with its own status and headers only. */
export function writeProxied(res: ServerResponse, passed: ProxiedReply): void {
  const { status, headers, body } = passed;
  if (res.destroyed || res.headersSent) {
    if (body instanceof Readable) body.destroy();
    return;
  }
  if (res instanceof PlainResponse) {
    const own = new Set(['date', 'content-length']);
    const others = headers.filter((_, at) => !own.has(headers[at - (at % 2)]?.toLowerCase() ?? ''));
    const sendWhole = (whole: Uint8Array): void => send(res, status, others, whole, whole.length);
    if (body instanceof Uint8Array) sendWhole(body);
    else buffer(body).then(sendWhole, () => res.destroy());
    return;
  }
  res.sendDate = !headers.some((name, at) => at % 2 === 0 && name.toLowerCase() === 'date');
  res.writeHead(status, [...headers]);
  if (body instanceof Uint8Array) {
    res.end(body);
    return;
  }
  // If the body breaks off, the connection is closed, so that the client does not take a part for the whole.
  pipeline(body instanceof Readable ? body : Readable.from(body, { objectMode: false }), res, (error) => {
    if (error) res.destroy();
  });
}

function byteLength(body: string | Uint8Array): number {
  return typeof body === 'string' ? Buffer.byteLength(body) : body.length;
}

function sendCompressed(
  res: ServerResponse,
  status: number,
  headers: FlatHeaders,
  body: string | Uint8Array,
  keep?: (gzipped: Uint8Array) => void,
): void {
  gzip(body, { level: 1 }, (error, gzipped) => {
    if (error !== null) {
      send(res, status, headers, body, byteLength(body));
      return;
    }
    keep?.(gzipped);
    headers.push('Content-Encoding', 'gzip');
    send(res, status, headers, gzipped, gzipped.length);
  });
}

function send(
  res: ServerResponse,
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
