/** The values are estimates. */
export const adaptiveRateLimits = {
  /** The event loop is busy above this share of its time, and free below the other. */
  busyLoad: 0.8,
  freeLoad: 0.6,
  /** Admitted however busy the loop is. Comparing the 30 instances of a service takes ten times as long as forwarding them. */
  slowestPerSecond: 1,
  fastestPerSecond: 50_000,
  /** So a quiet gateway misses no read for one busy moment. */
  burstMin: 25,
  /** How much the rate grows each time that the loop is found free. */
  growthPerSecond: 50,
} as const;

/** The load is looked at this often. */
const windowMs = 100;

/**
 * Decides how many of the clients' reads are looked at. That is all of them while the event loop has time to spare. While
 * it is busy the rate falls to a quarter each tenth of a second, down to one read a second, and then grows back slowly.
 */
export class AdaptiveRate {
  readonly #monoMs: () => number;
  readonly #load: () => number;
  #perSecond: number = adaptiveRateLimits.fastestPerSecond;
  #tokens: number;
  #admitted = 0;
  #filledMs: number;
  #loadAtMs: number;

  /** `load`: the share of its time that the event loop was at work since the last call, from 0 to 1. */
  constructor(monoMs: () => number, load: () => number) {
    this.#monoMs = monoMs;
    this.#load = load;
    this.#tokens = this.#burst;
    this.#filledMs = this.#loadAtMs = monoMs();
  }

  get perSecond(): number {
    return this.#perSecond;
  }

  /** Whether one more read may be looked at. */
  admit(): boolean {
    const nowMs = this.#monoMs();
    this.#adapt(nowMs);
    const filled = ((nowMs - this.#filledMs) * this.#perSecond) / 1000;
    this.#tokens = Math.min(this.#burst, this.#tokens + filled);
    this.#filledMs = nowMs;
    if (this.#tokens < 1) return false;
    this.#tokens -= 1;
    this.#admitted += 1;
    return true;
  }

  #adapt(nowMs: number): void {
    if (nowMs - this.#loadAtMs < windowMs) return;
    const { busyLoad, freeLoad, slowestPerSecond, fastestPerSecond, growthPerSecond } = adaptiveRateLimits;
    const seconds = (nowMs - this.#loadAtMs) / 1000;
    const load = this.#load();
    if (load > busyLoad) {
      // A quarter of what was admitted: the rate itself may be far above it.
      const admittedPerSecond = Math.min(this.#perSecond, this.#admitted / seconds);
      this.#perSecond = Math.max(slowestPerSecond, admittedPerSecond / 4);
    } else if (load < freeLoad) {
      this.#perSecond = Math.min(fastestPerSecond, this.#perSecond + growthPerSecond);
    }
    this.#admitted = 0;
    this.#loadAtMs = nowMs;
  }

  /** How many reads may be admitted at once, so that a crowd at the start of a second is not refused. */
  get #burst(): number {
    return Math.max(adaptiveRateLimits.burstMin, this.#perSecond / 10);
  }
}
