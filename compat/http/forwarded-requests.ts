import { z } from 'zod';
import { ByteBudget } from '../../src/kernel/byte-budget.ts';
import { responseBytesMax } from '../fleet/datacenter-forwarding.ts';
import type { Serve } from './exchange.ts';
import { serveInProcess, type InProcessResponse } from './in-process.ts';

const id = z.string().max(64);
const callForm = z.union([
  /** A ping. Its reply is empty, or says why this gateway should be avoided. */
  z.object({ cancel: z.array(id) }),
  z.object({ partOf: id, from: z.int().min(0), to: z.int().min(0) }),
  z.object({
    id,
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

/** Bodies in replies take at most this much in a second. The rest is fetched in parts, so no wake-up of watchers fills the link. */
const inlineBytesPerSecond = 4 * 1024 * 1024;
/** A body up to this size is always sent inline. */
const shortBytesMax = 1024;
/** A body up to this size is sent inline while `inlineBytesPerSecond` is not used up. */
const inlineBytesMax = 256 * 1024;
/** A body is dropped when no part of it was fetched for this long. */
const keptMs = 30_000;

/** Serves the requests that other gateways forward, as if they had come over HTTP. */
export class ForwardedRequests {
  readonly #listener: Serve;
  readonly #hindrance: () => string | undefined;
  readonly #open = new Map<string, AbortController>();
  readonly #kept = new Map<
    string,
    { readonly body: Buffer; readonly timer: NodeJS.Timeout; readonly drop: () => void }
  >();
  readonly #keptBytes = new ByteBudget(4 * responseBytesMax);
  #inline = { second: 0, bytes: 0 };

  constructor(listener: Serve, hindrance: () => string | undefined = () => undefined) {
    this.#listener = listener;
    this.#hindrance = hindrance;
  }

  async answer(raw: Uint8Array): Promise<Uint8Array> {
    const call = callForm.parse(JSON.parse(Buffer.from(raw).toString('utf8')));
    if ('cancel' in call) {
      for (const each of call.cancel) {
        this.#open.get(each)?.abort('cancelled');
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
    const { status, headers, body } = await this.#serve(call);
    if (this.#goesInline(body.length))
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

  #serve(call: Extract<z.infer<typeof callForm>, { url: string }>): Promise<InProcessResponse> {
    const text = `The response is larger than ${responseBytesMax / 2 ** 20} MiB, the limit between datacenters: read less at a time, or ask a gateway of that datacenter`;
    const cancelled = new AbortController();
    this.#open.set(call.id, cancelled);
    const request = {
      ...call,
      body: Buffer.from(call.body, 'base64'),
      signal: cancelled.signal,
      limit: { bytesMax: responseBytesMax, text },
    };
    return serveInProcess(this.#listener, request).finally(() => this.#open.delete(call.id));
  }
}
