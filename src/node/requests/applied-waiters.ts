import type { OriginId } from '../../crdt/log-entry.ts';
import type { Instant } from '../../kernel/instant.ts';
import type { Endpoint } from '../../wire/endpoint.ts';
import type { LogPosition } from './rpc-messages.ts';

export type Fetch = (position: LogPosition, from: Endpoint) => void;

interface Waiter {
  readonly position: LogPosition;
  readonly dueMs: number;
  readonly done: (reached: boolean, now: Instant) => void;
}

/** Requests that wait until this replica has all of an origin's log up to some seq. */
export class AppliedWaiters {
  readonly #reached: (position: LogPosition) => boolean;
  readonly #fetch: Fetch;
  readonly #byOrigin = new Map<OriginId, Waiter[]>();

  /** `fetch`: asks a gateway for the entries up to a position, unless the broadcast brings them in a moment. */
  constructor(reached: (position: LogPosition) => boolean, fetch: Fetch) {
    this.#reached = reached;
    this.#fetch = fetch;
  }

  /** When the first of them times out; Infinity when there is none. */
  get nextMs(): number {
    let next = Infinity;
    for (const waiters of this.#byOrigin.values()) {
      for (const { dueMs } of waiters) next = Math.min(next, dueMs);
    }
    return next;
  }

  /**
   * Calls `done(true)` once the position is reached, which may be at once, or `done(false)` at `dueMs`. `from`: the gateway that
   * named the position.
   */
  add(position: LogPosition, from: Endpoint, dueMs: number, now: Instant, done: Waiter['done']): void {
    if (this.#reached(position)) return done(true, now);
    this.#fetch(position, from);
    const waiters = this.#byOrigin.get(position.origin);
    const waiter = { position, dueMs, done };
    if (waiters === undefined) this.#byOrigin.set(position.origin, [waiter]);
    else waiters.push(waiter);
  }

  /** Calls back those that are done waiting. To be called after each batch. */
  check(now: Instant): void {
    for (const [origin, waiters] of this.#byOrigin) {
      const waiting: Waiter[] = [];
      const finished: [Waiter, boolean][] = [];
      for (const waiter of waiters) {
        const reached = this.#reached(waiter.position);
        if (reached || now.monoMs >= waiter.dueMs) finished.push([waiter, reached]);
        else waiting.push(waiter);
      }
      if (waiting.length === 0) this.#byOrigin.delete(origin);
      else this.#byOrigin.set(origin, waiting);
      for (const [waiter, reached] of finished) waiter.done(reached, now);
    }
  }
}
