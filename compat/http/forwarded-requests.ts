import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { z } from 'zod';
import { ByteBudget } from '../../src/kernel/byte-budget.ts';
import { Frame, type ResponseHead } from '../multiplex/frames.ts';
import { MultiplexedResponse, RequestSocket } from '../multiplex/response.ts';
import { headerOf } from '../proxy/replies.ts';
import { responseBytesMax } from './datacenter-forwarding.ts';
import { PlainRequest } from './plain-request.ts';

const id = z.string().max(64);
const callForm = z.union([
  /** A ping. Its reply is empty, or says why this gateway should be avoided. */
  z.object({ cancel: z.array(id) }),
  z.object({ partOf: id, from: z.int().min(0), to: z.int().min(0) }),
  z.object({
    /** Gateways of release 0.3 leave it out. They cancel nothing, and take a body only in one piece. */
    id: id.optional(),
    method: z.enum(['GET', 'PUT', 'POST', 'DELETE']),
    url: z
      .string()
      .max(64 * 1024)
      .startsWith('/v1/'),
    headers: z.record(z.string().max(128), z.string().max(64 * 1024)),
    /** Base64. */
    body: z.string(),
  }),
]);

/** In base64 this still fits into one message. */
const wholeBytesMax = 11 * 1024 * 1024;
/** Bodies in replies take at most this much in a second. The rest is fetched in parts, so no wake-up of watchers fills the link. */
const inlineBytesPerSecond = 4 * 1024 * 1024;
const [shortBytesMax, inlineBytesMax] = [1024, 256 * 1024];
/** A body is dropped when no part of it was fetched for this long. */
const keptMs = 30_000;

interface Collected {
  readonly status: number;
  readonly headers: readonly string[];
  readonly body: Buffer;
}

/** Serves the requests that other gateways forward, as if they had come over HTTP. */
export class ForwardedRequests {
  readonly #listener: RequestListener;
  readonly #hindrance: () => string | undefined;
  readonly #open = new Map<string, MultiplexedResponse>();
  readonly #kept = new Map<
    string,
    { readonly body: Buffer; readonly timer: NodeJS.Timeout; readonly drop: () => void }
  >();
  readonly #keptBytes = new ByteBudget(4 * responseBytesMax);
  #inline = { second: 0, bytes: 0 };

  constructor(listener: RequestListener, hindrance: () => string | undefined = () => undefined) {
    this.#listener = listener;
    this.#hindrance = hindrance;
  }

  async answer(raw: Uint8Array): Promise<Uint8Array> {
    const call = callForm.parse(JSON.parse(Buffer.from(raw).toString('utf8')));
    if ('cancel' in call) {
      for (const each of call.cancel) {
        this.#open.get(each)?.abandon();
        this.#kept.get(each)?.drop();
      }
      return Buffer.from(this.#hindrance() ?? '');
    }
    if ('partOf' in call) {
      const kept = this.#kept.get(call.partOf);
      if (kept === undefined) throw new Error('it no longer has the response');
      kept.timer.refresh();
      return kept.body.subarray(call.from, call.to);
    }
    const {
      status,
      headers: flat,
      body,
    } = await this.#collect(call, call.id ? responseBytesMax : wholeBytesMax);
    const headers: Record<string, string> = {};
    for (let at = 0; at < flat.length; at += 2)
      headers[String(flat[at]).toLowerCase()] = String(flat[at + 1]);
    if (call.id === undefined || this.#goesInline(body.length))
      return Buffer.from(JSON.stringify({ status, headers, body: body.toString('base64') }));
    this.#keep(call.id, body);
    return Buffer.from(JSON.stringify({ status, headers, body: '', bytes: body.length }));
  }

  #goesInline(bytes: number): boolean {
    const second = Math.floor(performance.now() / 1000);
    if (second !== this.#inline.second) this.#inline = { second, bytes: 0 };
    if (bytes <= shortBytesMax) return true;
    return bytes <= inlineBytesMax && (this.#inline.bytes += bytes) <= inlineBytesPerSecond;
  }

  #keep(name: string, body: Buffer): void {
    const release = this.#keptBytes.take(body.length);
    if (release === undefined) throw new Error('it is sending too many long responses: try again');
    const drop = (): void => {
      clearTimeout(timer);
      if (this.#kept.delete(name)) release();
    };
    const timer = setTimeout(drop, keptMs).unref();
    this.#kept.set(name, { body, timer, drop });
  }

  #collect(call: Extract<z.infer<typeof callForm>, { url: string }>, bytesMax: number): Promise<Collected> {
    return new Promise((resolve, reject) => {
      const parts: Uint8Array[] = [];
      let [status, headers, bytes]: [number, readonly string[], number] = [500, [], 0];
      const send = (type: Frame, _id: number, head?: unknown, part: Uint8Array = Buffer.alloc(0)): void => {
        if (head !== undefined) [status, headers] = head as ResponseHead;
        parts.push(part);
        bytes += part.length;
        if (Math.max(bytes, Number(headerOf(headers, 'content-length') ?? 0)) > bytesMax) {
          const text = `The response is larger than ${bytesMax / 2 ** 20} MiB, the limit between datacenters: read less at a time, or ask a gateway of that datacenter`;
          resolve({ status: 500, headers: [], body: Buffer.from(text) });
          queueMicrotask(() => response.abandon());
        } else if (type === Frame.data) setImmediate(() => response.widen(part.length));
        else if (type === Frame.response || type === Frame.end)
          resolve({ status, headers, body: Buffer.concat(parts) });
      };
      const response = new MultiplexedResponse({ frames: { send } }, 0, undefined);
      if (call.id !== undefined) this.#open.set(call.id, response);
      response.on('close', () => {
        this.#open.delete(call.id ?? '');
        if (response.destroyed) reject(cancelled);
      });
      const body = Buffer.from(call.body, 'base64');
      const given = { ...call.headers, host: 'localhost', 'content-length': String(body.length) };
      const request = new PlainRequest(
        { ...call, headers: given },
        new RequestSocket(local, response) as unknown as Socket,
        body,
      );
      this.#listener(request as unknown as IncomingMessage, response as unknown as ServerResponse);
    });
  }
}

const local = { remoteAddress: '127.0.0.1', remotePort: 0 };
const cancelled = new Error('the request was cancelled');
