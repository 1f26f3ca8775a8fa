import { setTimeout as delay } from 'node:timers/promises';
import type { ProxiedReply } from '../http/interceptor.ts';
import type { ApiRequest } from '../wire/http.ts';
import { bodyOf, type GatewayReply } from '../http/multiplex/client.ts';
import { RecentValues } from '../../src/kernel/recent-values.ts';
import { headerOf, withoutHeaders } from '../proxy/replies.ts';
import { without } from '../proxy/upstream-request.ts';
import { unpooled } from '../wire/unpooled.ts';

/** What one request with `?cached` does with the cache. */
export interface CacheEntry {
  /** Whether there is a last response. */
  readonly isKept: boolean;
  /** The client would rather have the last response than wait long for a new one. */
  readonly isImpatient: boolean;
  /** Keeps a response, and returns it. For a failure of the servers it returns the last response, if the client accepts that. */
  keep(reply: GatewayReply): Promise<ProxiedReply>;
  /** The last response, for a request that no gateway answers. */
  last(): Promise<ProxiedReply | undefined>;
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

const ofOneResponse: ReadonlySet<string> = new Set(['x-cache', 'age', 'date']);

/** The last answers to requests with `?cached`, in memory. They are used only while a new one fails or is late. */
export class CachedAnswers {
  readonly #kept = new RecentValues<Kept>(bytesMax);
  readonly #monoMs: () => number;

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
  }

  /** Undefined: the request does not use the cache. */
  entryOf(request: ApiRequest): CacheEntry | undefined {
    const { method, path, query, token } = request;
    if (method !== 'GET' || !query.has('cached')) return undefined;
    const asked = without(without(query.raw, 'index'), 'wait');
    const key = JSON.stringify([token, path, asked, request.header('accept-encoding')]);
    const known = this.#kept.get(key) !== undefined;
    const entry: CacheEntry = {
      isKept: known,
      isImpatient: known && !Number(query.get('index')) && request.header('cache-control') === undefined,
      keep: async (reply) => {
        if (reply.status >= 500 || reply.status === 429) {
          const failure = { ...reply, body: await bodyOf(reply, answerBytesMax) };
          return (await entry.last()) ?? failure;
        }
        const header = (name: string): string | undefined => headerOf(reply.headers, name);
        // Only endpoints that Consul caches send X-Cache.
        const isKept =
          reply.status === 200 &&
          header('x-cache') !== undefined &&
          Number(header('content-length')) <= answerBytesMax;
        this.#kept.delete(key);
        if (!isKept) return reply;
        const body = unpooled(await bodyOf(reply, answerBytesMax));
        const headers = withoutHeaders(reply.headers, ofOneResponse);
        const kept = { status: 200, headers, body, index: header('x-consul-index'), atMs: this.#monoMs() };
        this.#kept.set(key, kept, body.length + 2 * key.length + overheadBytes);
        return { ...reply, body };
      },
      last: async () => {
        const kept = this.#kept.get(key);
        if (kept === undefined) return undefined;
        if (query.get('index') === kept.index) await delay(waitMs, undefined, { ref: false });
        const age = Math.floor((this.#monoMs() - kept.atMs) / 1000);
        if (age >= ageMax(request.header('cache-control') ?? '')) return undefined;
        return {
          status: 200,
          headers: [...kept.headers, 'X-Cache', 'HIT', 'Age', String(age)],
          body: kept.body,
          isOwn: true,
        };
      },
    };
    return entry;
  }
}

/** In seconds: the age from which the client takes an error rather than an old answer. */
function ageMax(cacheControl: string): number {
  const seconds = (name: string): string | undefined =>
    new RegExp(`\\b${name}=(\\d+)`, 'i').exec(cacheControl)?.[1];
  const mustRevalidate = /must-revalidate/i.test(cacheControl) ? '0' : undefined;
  return Number(seconds('stale-if-error') ?? mustRevalidate ?? seconds('max-age') ?? Infinity);
}
