import { TimerQueue } from '../../kernel/timer-queue.ts';
import { Kind } from '../kinds.ts';
import { sessionValue } from './health.ts';
import type { ReadView, Row } from '../store.ts';
import { topic } from '../topics.ts';

/** A session expires this many TTLs after its creation or last renewal (Consul 1.8.7: SessionTTLMultiplier). */
export const sessionTtlMultiplier = 2;

export interface SessionTimersOptions {
  /** Parses a TTL such as "15s" into ms; 0 when the text is empty. */
  readonly ttlMsOf: (ttl: string) => number;
  /** Whether the session is this gateway's. Other sessions expire at their own gateway or group. */
  readonly isOwn: (row: Row) => boolean;
}

/**
 * When the sessions of this gateway expire. Without I/O: it is given the time and returns the ids of expired
 * sessions. The driver
 *
 * - calls `restore` once at the start: every session gets its full time again, because a client must not lose its
 *   session to the gateway's downtime;
 * - calls `onCommit` with the topics of each commit, which adds new sessions and removes ended ones;
 * - calls `due` at `nextDueMs`, and destroys the sessions that it returns.
 *
 * A renewal changes one map entry. The queue is corrected only when the session reaches its front.
 */
export class SessionTimers {
  readonly #options: SessionTimersOptions;
  readonly #deadlines = new Map<string, { readonly ttlMs: number; deadlineMs: number }>();
  /** Ids by their deadline, or by an earlier one that a renewal has moved since. Ids without a deadline are skipped. */
  readonly #queue = new TimerQueue<string>();
  /** Sessions whose TTL has not started: see `SessionValue.ttlStoppedBy`. */
  readonly #stopped = new Set<string>();
  #groupsIndex = 0;

  constructor(options: SessionTimersOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#deadlines.size;
  }

  /** When to call `due` next, in ms on the caller's clock. Never later than the next expiry. */
  get nextDueMs(): number | undefined {
    this.#queue.dropStale((id) => !this.#deadlines.has(id));
    const { nextMs } = this.#queue;
    return nextMs === Infinity ? undefined : nextMs;
  }

  restore(view: ReadView, nowMs: number): void {
    this.#groupsIndex = view.tableIndex(Kind.group);
    for (const row of view.live(Kind.session)) this.#follow(row.key, row, nowMs);
  }

  onCommit(touched: Iterable<string>, view: ReadView, nowMs: number): void {
    for (const name of touched) {
      // The heir of a dissolved group gets its sessions.
      if (name === topic.groups && view.tableIndex(Kind.group) !== this.#groupsIndex)
        this.restore(view, nowMs);
      if (!name.startsWith(sessionTopicPrefix)) continue;
      const id = name.slice(sessionTopicPrefix.length);
      this.#follow(id, view.get(Kind.session, id), nowMs);
    }
  }

  /** Restarts the full time of a session. Returns false when no session of this id expires at this gateway. */
  renew(id: string, nowMs: number): boolean {
    const timer = this.#deadlines.get(id);
    if (timer === undefined) return this.#stopped.has(id);
    timer.deadlineMs = nowMs + sessionTtlMultiplier * timer.ttlMs;
    return true;
  }

  renewAll(nowMs: number): void {
    for (const id of this.#deadlines.keys()) this.renew(id, nowMs);
  }

  /** Ids of the sessions that have expired. Each is returned once. */
  due(nowMs: number): readonly string[] {
    const expired: string[] = [];
    for (let id = this.#queue.popDue(nowMs); id !== undefined; id = this.#queue.popDue(nowMs)) {
      const timer = this.#deadlines.get(id);
      if (timer !== undefined && timer.deadlineMs > nowMs) this.#queue.push(timer.deadlineMs, id);
      else if (this.#deadlines.delete(id)) expired.push(id);
    }
    return expired;
  }

  #follow(id: string, row: Row | undefined, nowMs: number): void {
    this.#stopped.delete(id);
    if (row === undefined || row.value === null || !this.#options.isOwn(row)) {
      this.#deadlines.delete(id);
      return;
    }
    if (this.#deadlines.has(id)) return;
    const { ttl, ttlStoppedBy } = sessionValue(row);
    if (ttlStoppedBy !== undefined) this.#stopped.add(id);
    const ttlMs = this.#options.ttlMsOf(ttl);
    if (ttlMs <= 0 || ttlStoppedBy !== undefined) return;
    const deadlineMs = nowMs + sessionTtlMultiplier * ttlMs;
    this.#deadlines.set(id, { ttlMs, deadlineMs });
    this.#queue.push(deadlineMs, id);
  }
}

const sessionTopicPrefix = topic.session('');
