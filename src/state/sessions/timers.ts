import { Kind } from '../kinds.ts';
import { sessionValue } from './health.ts';
import type { ReadView, Row } from '../store.ts';
import { topic } from '../topics.ts';

/** A session expires this many TTLs after its creation or last renewal (Consul 1.8.7: SessionTTLMultiplier). */
export const sessionTtlMultiplier = 2;

export interface SessionTimersOptions {
  /** Parses a TTL such as "15s" into ms; 0 when the text is empty. */
  readonly ttlMsOf: (ttl: string) => number;
  /** Whether this gateway created the session. Other sessions expire at the gateway that created them. */
  readonly isOwn: (row: Row) => boolean;
}

interface Entry {
  readonly id: string;
  /** When the entry is examined: the deadline, or an earlier one that a renewal has moved since. */
  dueMs: number;
}

/**
 * When the sessions of this gateway expire. Without I/O: it is given the time and returns the ids of expired
 * sessions. The driver
 *
 * - calls `restore` once at the start: every session gets its full time again, because a client must not lose its
 *   session to the gateway's downtime;
 * - calls `onCommit` with the topics of each commit, which adds new sessions and removes ended ones;
 * - keeps one timer for `nextDueMs`, calls `due` when it fires, and proposes a `session-destroy` for each id.
 *
 * A renewal changes one map entry. The heap is corrected only when the entry reaches its top.
 */
export class SessionTimers {
  readonly #options: SessionTimersOptions;
  readonly #deadlines = new Map<string, { readonly ttlMs: number; deadlineMs: number }>();
  /** A binary heap by `dueMs`. Entries whose id has no deadline any more are skipped. */
  readonly #heap: Entry[] = [];

  constructor(options: SessionTimersOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#deadlines.size;
  }

  /** When to call `due` next, in ms on the caller's clock. Never later than the next expiry. */
  get nextDueMs(): number | undefined {
    this.#dropStale();
    return this.#heap[0]?.dueMs;
  }

  restore(view: ReadView, nowMs: number): void {
    for (const row of view.range(Kind.session, '', undefined)) this.#follow(row.key, row, nowMs);
  }

  onCommit(touched: Iterable<string>, view: ReadView, nowMs: number): void {
    for (const name of touched) {
      if (!name.startsWith(sessionTopicPrefix)) continue;
      const id = name.slice(sessionTopicPrefix.length);
      this.#follow(id, view.get(Kind.session, id), nowMs);
    }
  }

  /** Restarts the full time of a session. Returns false when no session of this id expires here. */
  renew(id: string, nowMs: number): boolean {
    const timer = this.#deadlines.get(id);
    if (timer === undefined) return false;
    timer.deadlineMs = nowMs + sessionTtlMultiplier * timer.ttlMs;
    return true;
  }

  /** Ids of the sessions that have expired. Each is returned once. */
  due(nowMs: number): readonly string[] {
    const expired: string[] = [];
    for (;;) {
      const first = this.#heap[0];
      if (first === undefined || first.dueMs > nowMs) return expired;
      const timer = this.#deadlines.get(first.id);
      if (timer !== undefined && timer.deadlineMs > nowMs) {
        first.dueMs = timer.deadlineMs;
        this.#sink(0);
        continue;
      }
      this.#pop();
      if (timer !== undefined) {
        this.#deadlines.delete(first.id);
        expired.push(first.id);
      }
    }
  }

  #follow(id: string, row: Row | undefined, nowMs: number): void {
    if (row === undefined || row.value === null) {
      this.#deadlines.delete(id);
      return;
    }
    if (!this.#options.isOwn(row) || this.#deadlines.has(id)) return;
    const ttlMs = this.#options.ttlMsOf(sessionValue(row).ttl);
    if (ttlMs <= 0) return;
    const deadlineMs = nowMs + sessionTtlMultiplier * ttlMs;
    this.#deadlines.set(id, { ttlMs, deadlineMs });
    this.#heap.push({ id, dueMs: deadlineMs });
    this.#rise(this.#heap.length - 1);
  }

  #dropStale(): void {
    for (;;) {
      const first = this.#heap[0];
      if (first === undefined || this.#deadlines.has(first.id)) return;
      this.#pop();
    }
  }

  #pop(): void {
    const last = this.#heap.pop();
    if (last === undefined || this.#heap.length === 0) return;
    this.#heap[0] = last;
    this.#sink(0);
  }

  #rise(from: number): void {
    let at = from;
    while (at > 0) {
      const above = (at - 1) >> 1;
      if (this.#dueAt(above) <= this.#dueAt(at)) return;
      this.#swap(at, above);
      at = above;
    }
  }

  #sink(from: number): void {
    let at = from;
    for (;;) {
      const left = 2 * at + 1;
      if (left >= this.#heap.length) return;
      const right = left + 1;
      const least = right < this.#heap.length && this.#dueAt(right) < this.#dueAt(left) ? right : left;
      if (this.#dueAt(at) <= this.#dueAt(least)) return;
      this.#swap(at, least);
      at = least;
    }
  }

  #dueAt(at: number): number {
    return (this.#heap[at] as Entry).dueMs;
  }

  #swap(a: number, b: number): void {
    const held = this.#heap[a] as Entry;
    this.#heap[a] = this.#heap[b] as Entry;
    this.#heap[b] = held;
  }
}

const sessionTopicPrefix = topic.session('');
