import { setTimeout as delay } from 'node:timers/promises';
import { LRUCache } from 'lru-cache';
import { isBeyondStaleLimit } from '../acl/stale-limit.ts';
import type { ProxiedReply } from '../http/interceptor.ts';
import type { ApiRequest } from '../wire/http.ts';
import { bodyOf, type GatewayReply } from '../http/multiplex/client.ts';
import { headerOf, withoutHeaders } from '../proxy/replies.ts';
import { without } from '../proxy/upstream-request.ts';
import { unpooled } from '../wire/unpooled.ts';
import { flat } from '../../src/kernel/flat-text.ts';

/** What one request with `?cached` does with the cache. */
export interface CacheEntry {
  /** Whether there is a last response. */
  readonly isKept: boolean;
  /** The client would rather have the last response than wait long for a new one. */
  readonly isImpatient: boolean;
  /** Whether a late request for this entry goes on without its client. */
  isRefreshing(): boolean;
  /** To be called for such a request. There is one at a time. */
  refreshUntil(ended: Promise<unknown>): void;
  /** Keeps a response, and returns it. For a failure of the servers it returns the last response, if the client accepts that. */
  keep(reply: GatewayReply): Promise<ProxiedReply>;
  /** The last response, for a request that no gateway responds to. */
  last(): Promise<ProxiedReply | undefined>;
}

interface Kept extends ProxiedReply {
  readonly body: Uint8Array;
  readonly index: string | undefined;
  readonly atMs: number;
  /** When its request began, in ticks of the cache. */
  readonly askedAt: number;
}

/** For all responses, and for one. The value is an estimate. */
const [bytesMax, answerBytesMax] = [8 * 1024 * 1024, 2 * 1024 * 1024];
/** Estimated memory for a response besides its body. */
const overheadBytes = 2048;
const droppedBytesMax = 1024 * 1024;
/** A blocking query that has the last response already waits this long for a gateway, so that its client does not spin. */
const waitMs = 2000;

const ofOneResponse: ReadonlySet<string> = new Set(['x-cache', 'age', 'date']);

/** The last responses to requests with `?cached`, in memory. They are used only while a new one fails or is late. */
export class CachedAnswers {
  readonly #kept = new LRUCache<string, Kept>({ maxSize: bytesMax });
  /** When an entry was dropped. The response to an earlier request must not bring it back. */
  readonly #droppedAt = new LRUCache<string, number>({ maxSize: droppedBytesMax });
  readonly #refreshing = new Set<string>();
  readonly #monoMs: () => number;
  #ticks = 0;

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
    const askedAt = ++this.#ticks;
    const entry: CacheEntry = {
      isKept: known,
      isImpatient: known && !Number(query.get('index')) && request.header('cache-control') === undefined,
      isRefreshing: () => this.#refreshing.has(key),
      refreshUntil: (ended) => {
        this.#refreshing.add(key);
        void ended.finally(() => this.#refreshing.delete(key));
      },
      keep: async (reply) => {
        if (reply.status >= 500 || reply.status === 429) {
          const failure = { ...reply, body: await bodyOf(reply, answerBytesMax) };
          if (isBeyondStaleLimit(failure.body.toString())) this.#drop(key);
          return (await entry.last()) ?? failure;
        }
        const header = (name: string): string | undefined => headerOf(reply.headers, name);
        // Only endpoints that Consul caches send X-Cache.
        const isKept =
          reply.status === 200 &&
          header('x-cache') !== undefined &&
          Number(header('content-length')) <= answerBytesMax;
        if (!isKept) {
          this.#drop(key);
          return reply;
        }
        const body = unpooled(await bodyOf(reply, answerBytesMax));
        const headers = withoutHeaders(reply.headers, ofOneResponse);
        const index = header('x-consul-index');
        this.#keep(key, { status: 200, headers, body, index, atMs: this.#monoMs(), askedAt });
        return { ...reply, body };
      },
      last: async () => {
        if (query.get('index') === this.#kept.get(key)?.index) await delay(waitMs, undefined, { ref: false });
        const kept = this.#kept.get(key);
        if (kept === undefined) return undefined;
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

  #keep(key: string, next: Kept): void {
    if (next.askedAt < (this.#droppedAt.get(key) ?? 0)) return;
    const kept = this.#kept.get(key);
    // A blocking query begins before other requests, and can still bring the later result.
    const isLater =
      kept === undefined || next.askedAt > kept.askedAt || Number(next.index) > Number(kept.index);
    if (isLater) this.#kept.set(flat(key), next, { size: next.body.length + 2 * key.length + overheadBytes });
  }

  #drop(key: string): void {
    this.#kept.delete(key);
    this.#droppedAt.set(flat(key), ++this.#ticks, { size: 2 * key.length + 128 });
  }
}

/** In seconds: the age from which the client takes an error rather than an old response. */
function ageMax(cacheControl: string): number {
  const seconds = (name: string): string | undefined =>
    new RegExp(`\\b${name}=(\\d+)`, 'i').exec(cacheControl)?.[1];
  const mustRevalidate = /must-revalidate/i.test(cacheControl) ? '0' : undefined;
  return Number(seconds('stale-if-error') ?? mustRevalidate ?? seconds('max-age') ?? Infinity);
}
