import type { Instant } from '../kernel/instant.ts';
import type { ReplicatedLog } from './log.ts';
import type { OwnStamps, RegionFreshness } from './region-freshness.ts';

export const secondUs = 1_000_000;

/** How long a computed minimum over all members is used again. The value is an estimate. */
const minimumMs = 1000;

/**
 * How long after the start nothing is claimed: membership may not have named every member that joined meanwhile, and
 * what those wrote may be missing here.
 */
const silentMs = 20_000;

/**
 * Up to which stamps everything that members wrote has been seen, by this gateway and by all (causal stability). In
 * whole seconds, rounded down. Tombstones below the latter are of no use any more.
 */
export class Stability {
  readonly #log: ReplicatedLog;
  readonly #regionFreshness: RegionFreshness;
  readonly #claimsFromMs: number;
  #computedMs = Number.NEGATIVE_INFINITY;
  #seenS = 0;
  #stableS = 0;

  constructor(log: ReplicatedLog, regionFreshness: RegionFreshness, nowMs: number) {
    this.#claimsFromMs = nowMs + silentMs;
    this.#log = log;
    this.#regionFreshness = regionFreshness;
  }

  own(now: Instant): OwnStamps {
    this.#compute(now);
    return { stampS: Math.floor(this.#log.stampNow(now) / secondUs), seenStampS: this.#seenS };
  }

  /** All members have seen everything up to this; 0 while that is not known of one of them. */
  stableS(now: Instant): number {
    this.#compute(now);
    return this.#stableS;
  }

  membersChanged(): void {
    this.#computedMs = Number.NEGATIVE_INFINITY;
  }

  /**
   * What was seen falls when a member joins of which nothing was heard: it may have written with stamps of the past.
   */
  #compute(now: Instant): void {
    if (now.monoMs < this.#claimsFromMs || now.monoMs - this.#computedMs < minimumMs) return;
    this.#computedMs = now.monoMs;
    const others = this.#regionFreshness.minimumOfAll(now.monoMs);
    this.#seenS = Math.min(Math.floor(this.#log.stampNow(now) / secondUs), others.stampS);
    this.#stableS = Math.min(this.#seenS, others.seenStampS);
  }
}
