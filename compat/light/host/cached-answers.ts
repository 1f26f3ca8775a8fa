import type { IncomingMessage } from 'node:http';
import { setTimeout as delay } from 'node:timers/promises';
import type { ProxiedReply } from '../../http/interceptor.ts';
import type { ApiRequest } from '../../wire/http.ts';
import { wholeBody } from '../../proxy/bodies.ts';
import { without } from '../../proxy/upstream-request.ts';

/** What one request with `?cached` does with the cache. */
export interface CacheEntry {
  /** Keeps a response, and returns it. */
  keep(reply: Omit<ProxiedReply, 'body'> & { readonly body: IncomingMessage }): Promise<ProxiedReply>;
  /** The last response, for a request that no gateway answers. */
  last(signal: AbortSignal): Promise<ProxiedReply | undefined>;
}

interface Kept extends ProxiedReply {
  readonly body: Uint8Array;
  readonly index: string | undefined;
  readonly atMs: number;
}

/** For all answers, and for one. Guess. */
const [bytesMax, answerBytesMax] = [8 * 1024 * 1024, 2 * 1024 * 1024];
/** Estimated memory for an answer besides its body. */
const overheadBytes = 2048;
/** A blocking query that has the last answer already waits this long for a gateway, so that its client does not spin. */
const waitMs = 2000;

/** The last answers to requests with `?cached`, in memory. They are used only while no gateway responds. */
export class CachedAnswers {
  readonly #kept = new Map<string, Kept>();
  readonly #monoMs: () => number;
  #bytes = 0;

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
  }

  /** Undefined: the request does not use the cache. */
  entryOf(request: ApiRequest): CacheEntry | undefined {
    const { method, path, query, token } = request;
    if (method !== 'GET' || !query.has('cached')) return undefined;
    const asked = without(without(query.raw, 'index'), 'wait');
    const key = JSON.stringify([token, path, asked, request.header('accept-encoding')]);
    return {
      keep: async (reply) => {
        const { headers } = reply.body;
        this.#set(key, undefined);
        // Only endpoints that Consul caches send X-Cache.
        const isKept =
          reply.status === 200 && 'x-cache' in headers && Number(headers['content-length']) <= answerBytesMax;
        if (!isKept) return reply;
        const body = await wholeBody(reply.body, answerBytesMax);
        const others = reply.headers.filter(
          (_, at) => !/^(x-cache|age|date)$/i.test(reply.headers[at - (at % 2)] ?? ''),
        );
        const index = headers['x-consul-index']?.toString();
        this.#set(key, { status: 200, headers: others, body, index, atMs: this.#monoMs() });
        return { ...reply, body };
      },
      last: async (signal) => {
        const kept = this.#kept.get(key);
        if (kept === undefined) return undefined;
        if (query.get('index') === kept.index)
          await delay(waitMs, undefined, { signal }).catch(() => undefined);
        const age = Math.floor((this.#monoMs() - kept.atMs) / 1000);
        if (age >= ageMax(request.header('cache-control') ?? '')) return undefined;
        return {
          status: 200,
          headers: [...kept.headers, 'X-Cache', 'HIT', 'Age', String(age)],
          body: kept.body,
        };
      },
    };
  }

  /** The answer that was stored first goes first. */
  #set(key: string, kept: Kept | undefined): void {
    const before = this.#kept.get(key);
    this.#bytes += sizeOf(kept) - sizeOf(before);
    this.#kept.delete(key);
    if (kept !== undefined) this.#kept.set(key, kept);
    const [oldest] = this.#kept.keys();
    if (this.#bytes > bytesMax && oldest !== undefined) this.#set(oldest, undefined);
  }
}

function sizeOf(kept: Kept | undefined): number {
  return kept === undefined ? 0 : kept.body.length + overheadBytes;
}

/** In seconds: the age from which the client takes an error rather than an old answer. */
function ageMax(cacheControl: string): number {
  const seconds = (name: string): string | undefined =>
    new RegExp(`\\b${name}=(\\d+)`, 'i').exec(cacheControl)?.[1];
  const mustRevalidate = /must-revalidate/i.test(cacheControl) ? '0' : undefined;
  return Number(seconds('stale-if-error') ?? mustRevalidate ?? seconds('max-age') ?? Infinity);
}
