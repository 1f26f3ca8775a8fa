import type { Instant } from '../kernel/instant.ts';
import { sessionTtlMultiplier } from '../state/sessions/timers.ts';
import { isLive, type Member } from '../swim/member.ts';
import type { Replica } from './replica.ts';

/**
 * A gateway renews a session only if the owners of the locks that it holds have answered within this time. Both sides
 * must know the same number, so it cannot be configured. Guess: a restart of an owner is bridged.
 */
export const renewalMsMax = 10_000;

/**
 * Frees the locks of sessions whose gateway has failed, so that a lock never has two holders.
 *
 * That gateway may live, cut off from here, and renew its sessions. Once it counts as failed, no question of it is
 * confirmed here any more. So the last renewal is at most `renewalMsMax` later, and the session ends with its whole time
 * after that. Only then is the lock released, and its lock-delay begins.
 */
export class LostSessions {
  readonly #replica: Replica;
  readonly #ttlMsOf: (ttl: string) => number;
  /** Since when gateways count as failed, by node id. -Infinity: it left, and serves no client. */
  readonly #failedMs = new Map<string, number>();
  #nextMs = Infinity;

  constructor(replica: Replica, ttlMsOf: (ttl: string) => number) {
    this.#replica = replica;
    this.#ttlMsOf = ttlMsOf;
  }

  /** When `tick` has something to do next, on the monotonic clock. */
  get nextMs(): number {
    return this.#nextMs;
  }

  memberChanged({ facts: { id }, state }: Member, isForgotten: boolean, { monoMs }: Instant): void {
    if (isForgotten || state === 'left') this.#failedMs.set(id, -Infinity);
    else if (isLive({ state })) this.#failedMs.delete(id);
    else if (!this.#failedMs.has(id)) this.#failedMs.set(id, monoMs);
    if (this.#failedMs.has(id)) this.#nextMs = Math.min(this.#nextMs, monoMs);
  }

  /** A new owner does not know when the one before it last answered a failed gateway: the whole time begins again. */
  zonesChanged({ monoMs }: Instant): void {
    for (const [id, sinceMs] of this.#failedMs) if (sinceMs > -Infinity) this.#failedMs.set(id, monoMs);
    if (this.#failedMs.size > 0) this.#nextMs = monoMs;
  }

  tick(now: Instant): void {
    if (now.monoMs < this.#nextMs) return;
    this.#nextMs = this.#replica.releaseLostLocks(now, (nodeId, ttl) => {
      const sinceMs = this.#failedMs.get(nodeId);
      return sinceMs === undefined
        ? Infinity
        : sinceMs + renewalMsMax + sessionTtlMultiplier * this.#ttlMsOf(ttl);
    });
  }
}
