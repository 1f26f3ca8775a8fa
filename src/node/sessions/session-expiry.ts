import type { Instant } from '../../kernel/instant.ts';
import { SessionTimers } from '../../state/sessions/timers.ts';
import type { Replica } from '../replica/replica.ts';

/** This many expired sessions end in one batch. */
const expiredAtOnce = 128;

/**
 * Destroys this gateway's own sessions when their TTL has passed. `GroupSessions` does the same for the sessions of a group.
 * After a restart every session gets its full time again.
 */
export class SessionExpiry {
  readonly #replica: Replica;
  readonly #timers: SessionTimers;
  /** Sessions that have expired, and wait for a later batch. */
  #expired: string[] = [];
  #isStarted = false;

  constructor(replica: Replica, ttlMsOf: (ttl: string) => number) {
    this.#replica = replica;
    this.#timers = new SessionTimers({ ttlMsOf, isOwn: (row) => replica.isOwnRow(row) });
  }

  get nextMs(): number {
    return this.#expired.length > 0 ? 0 : (this.#timers.nextDueMs ?? Infinity);
  }

  /** How many sessions have a running timer. */
  get size(): number {
    return this.#timers.size;
  }

  /** To be called with all topics that change, once the data is complete. Until then renewals are refused, so no time may run. */
  touch(touched: ReadonlySet<string>, now: Instant): void {
    if (this.#isStarted) this.#timers.onCommit(touched, this.#replica.view, now.monoMs);
    else this.#timers.restore(this.#replica.view, now.monoMs);
    this.#isStarted = true;
  }

  /** Restarts the time of a session. Returns false if the session has expired, or is not this gateway's. */
  renew(id: string, now: Instant): boolean {
    return this.#timers.renew(id, now.monoMs);
  }

  /** To be called when the startup check is over, because no client could renew its session meanwhile. */
  renewAll(now: Instant): void {
    this.#timers.renewAll(now.monoMs);
  }

  /** Writes to the log, so it must not be called before the startup check is over. */
  tick(now: Instant): void {
    if (this.#expired.length === 0) this.#expired = [...this.#timers.due(now.monoMs)];
    for (const id of this.#expired.splice(0, expiredAtOnce))
      this.#replica.step({ kind: 'session-destroy', id, isExpiry: true }, now);
  }
}
