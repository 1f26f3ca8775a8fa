import type { Instant } from '../kernel/instant.ts';
import { sessionTtlMultiplier } from '../state/sessions/timers.ts';
import type { ZoneValue } from '../state/values.ts';
import { isLive, type Member } from '../swim/member.ts';
import type { Replica } from './replica.ts';

/**
 * A gateway renews a session only if the owners of the locks that it holds have answered within this time. Both sides
 * must know the same number, so it cannot be configured. Guess: a restart of an owner is bridged.
 */
export const renewalMsMax = 10_000;

/** How often a zone whose handoff is in progress is looked at: its locks may be still to come. */
const handoffPollMs = 1000;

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
  /** By grant: since when this gateway has owned the keys of each of its zones. */
  #ownedMs = new Map<string, number>();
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

  /**
   * A new owner does not know when the one before it last answered a failed gateway: in its new zones the whole time begins
   * again. A zone that it has granted to itself is not new.
   */
  zonesChanged({ monoMs }: Instant): void {
    const before = this.#ownedMs;
    const own = this.#ownZones.map((zone) => {
      const sinceMs = before.get(grantName(zone)) ?? (zone.basis && before.get(grantName(zone.basis)));
      return [grantName(zone), sinceMs ?? monoMs] as const;
    });
    this.#ownedMs = new Map(own);
    if (this.#failedMs.size > 0) this.#nextMs = monoMs;
  }

  tick(now: Instant): void {
    if (now.monoMs < this.#nextMs) return;
    this.#nextMs = this.#replica.releaseLostLocks(now, (nodeId, ttl, zones) => {
      const failedMs = this.#failedMs.get(nodeId) ?? Infinity;
      if (!Number.isFinite(failedMs)) return failedMs;
      const sinceMs = Math.max(
        failedMs,
        ...zones.map((zone) => this.#ownedMs.get(grantName(zone)) ?? now.monoMs),
      );
      return sinceMs + renewalMsMax + sessionTtlMultiplier * this.#ttlMsOf(ttl);
    });
    if (!this.#ownZones.every((zone) => this.#replica.zoneReady(zone)))
      this.#nextMs = Math.min(this.#nextMs, now.monoMs + handoffPollMs);
  }

  get #ownZones(): readonly ZoneValue[] {
    return this.#replica.zones.filter(({ ownerId }) => ownerId === this.#replica.nodeId);
  }
}

function grantName({ prefix, term }: Pick<ZoneValue, 'prefix' | 'term'>): string {
  return `${term} ${prefix}`;
}
