import { Frame, type ResponseHead } from './multiplex/frames.ts';
import { MultiplexedResponse, RequestSocket } from './multiplex/response.ts';
import type { Method } from '../wire/http.ts';
import type { Serve } from './exchange.ts';
import { PlainRequest } from './plain/plain-request.ts';

export interface InProcessRequest {
  readonly method: Method;
  readonly url: string;
  /** Names are in lower case, here and in the response. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  readonly signal?: AbortSignal;
  /** A longer response is replaced by a 500 with the text. */
  readonly limit?: { readonly bytesMax: number; readonly text: string };
}

export interface InProcessResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Buffer;
}

const local = { remoteAddress: '127.0.0.1', remotePort: 0 };
const cancelled = new Error('the request was cancelled');
const none: Uint8Array = new Uint8Array();

/** Serves a request that has no connection, as if it had come over HTTP. Rejects if it is aborted, or its response breaks off. */
export function serveInProcess(serve: Serve, request: InProcessRequest): Promise<InProcessResponse> {
  const { method, url, body = none, signal, limit } = request;
  if (signal?.aborted === true) return Promise.reject(cancelled);
  return new Promise((resolve, reject) => {
    const parts: Uint8Array[] = [];
    const headers: Record<string, string> = {};
    let [status, bytes] = [500, 0];
    const send = (type: Frame, _id: number, head?: unknown, part = none): void => {
      if (head !== undefined) {
        const [code, flat] = head as ResponseHead;
        status = code;
        for (let at = 0; at < flat.length; at += 2)
          headers[String(flat[at]).toLowerCase()] = String(flat[at + 1]);
      }
      parts.push(part);
      bytes += part.length;
      if (limit !== undefined && Math.max(bytes, Number(headers['content-length'] ?? 0)) > limit.bytesMax) {
        resolve({ status: 500, headers: {}, body: Buffer.from(limit.text) });
        queueMicrotask(abandon);
      } else if (type === Frame.data) setImmediate(() => response.widen(part.length));
      else if (type === Frame.response || type === Frame.end)
        resolve({ status, headers, body: Buffer.concat(parts) });
    };
    const response = new MultiplexedResponse({ frames: { send } }, 0, undefined);
    const abandon = (): void => response.abandon();
    signal?.addEventListener('abort', abandon);
    response.on('close', () => {
      signal?.removeEventListener('abort', abandon);
      if (response.destroyed) reject(cancelled);
    });
    const given = { ...request.headers, host: 'localhost', 'content-length': String(body.length) };
    serve(
      new PlainRequest({ method, url, headers: given }, new RequestSocket(local, response), body),
      response,
    );
  });
}
