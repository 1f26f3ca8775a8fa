import type { OriginId } from '../crdt/log-entry.ts';

/** A fetcher announces itself about every second. After its end, a new gateway can take seconds before it serves others. */
const fetchingMs = 15_000;
/** For this long after a log's next entry was pushed, the following ones are taken to be on the link. */
const pushingMs = 1000;

/**
 * The logs whose missing entries are already on their way into this region. A sync with another region leaves them out, so that they
 * cross the link once. Both signs expire, so a writer or neighbour that stops delays a sync by seconds at most.
 */
export class CrossingLogs {
  readonly #pushedMs = new Map<OriginId, number>();
  readonly #fetchers = new Map<OriginId, { readonly id: string; readonly atMs: number }>();
  readonly #isLive: (id: string) => boolean;

  constructor(isLive: (id: string) => boolean) {
    this.#isLive = isLive;
  }

  /** The broadcast has brought an entry with no gap before it. */
  pushed(origin: OriginId, nowMs: number): void {
    this.#pushedMs.set(origin, nowMs);
  }

  /** A neighbour has announced that it fetches the log. */
  fetched(origin: OriginId, id: string, atMs: number): void {
    this.#fetchers.set(origin, { id, atMs });
  }

  isPushed(origin: OriginId, nowMs: number): boolean {
    return nowMs - (this.#pushedMs.get(origin) ?? -Infinity) < pushingMs;
  }

  isFetched(origin: OriginId, nowMs: number): boolean {
    const fetcher = this.#fetchers.get(origin);
    return fetcher !== undefined && nowMs - fetcher.atMs < fetchingMs && this.#isLive(fetcher.id);
  }

  forgetExpired(nowMs: number): void {
    for (const origin of this.#pushedMs.keys())
      if (!this.isPushed(origin, nowMs)) this.#pushedMs.delete(origin);
    for (const origin of this.#fetchers.keys())
      if (!this.isFetched(origin, nowMs)) this.#fetchers.delete(origin);
  }
}
