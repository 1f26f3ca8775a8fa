import type { Instant } from '../kernel/instant.ts';
import { readingMin } from '../kernel/stamp.ts';

/** A clock that is further from the fleet's time is wrong. */
const toleranceUs = 5_000_000;
/**
 * A clock reading that waited in a queue looks like a clock that is behind. So a clock is reported only if it stays wrong for
 * this long.
 */
const wrongForMs = 3000;
/** The time is the median of at most this many members, those that were heard most recently. */
const votersMax = 8;

export interface WrongClock {
  readonly nodeId: string;
  /** Positive: it is ahead of the fleet's time. */
  readonly offsetMs: number;
}

export interface FleetClockOptions {
  readonly nodeId: string;
  /** The highest index in the database. */
  readonly highest: () => number;
  readonly now: Instant;
  /** Called when a clock has become wrong, and with an offset of 0 when it is right again. */
  readonly changed: (clock: WrongClock) => void;
}

/**
 * The time for stamps and indexes: the median of the wall clocks of this gateway and its peers.
 *
 * Stamps never fall, so one reading from the future would stay in all later stamps of the fleet. A reading from the past does no
 * harm. Each clock is kept as its *zero*: what it showed when this gateway's monotonic clock showed 0. When the own wall clock
 * jumps, its zero jumps and those of the peers do not, so the jump is outvoted before any stamp has it:
 *
 *     zero of    this gateway   peer A   peer B     time
 *     before     100            101      99         the own wall clock, which is near the median
 *     after      172,900        101      99         101 + the monotonic clock
 */
export class FleetClock {
  readonly #options: FleetClockOptions;
  /** The zero of each peer's clock, by node id. */
  readonly #zeros = new Map<string, number>();
  #voters: readonly string[] = [];
  /** The zero of the fleet's time. After a start, the time continues from the last index, which cannot be in the future. */
  #zeroUs: number;
  /** The zero of the own clock when `#zeroUs` was decided. Undefined: a peer was heard since. */
  #decidedAtUs: number | undefined;
  readonly #wrong = new Map<string, { readonly sinceMs: number; offsetMs: number | undefined }>();

  constructor(options: FleetClockOptions) {
    this.#options = options;
    this.#zeroUs = zeroOf(Math.max(options.highest(), readingMin + 1), options.now);
  }

  /** The clocks that have been wrong for some seconds, this gateway's included. */
  get wrong(): readonly WrongClock[] {
    return [...this.#wrong].flatMap(([nodeId, { offsetMs }]) =>
      offsetMs === undefined ? [] : { nodeId, offsetMs },
    );
  }

  /** `now` with the fleet's time. `expectsPeers`: until one is heard, the own wall clock is not trusted. */
  read(now: Instant, expectsPeers = false): Instant {
    if (this.#voters.length === 0 && !expectsPeers) return now;
    const ownUs = zeroOf(now.wallUs, now);
    if (this.#voters.length > 0) {
      if (Math.abs(ownUs - (this.#decidedAtUs ?? Infinity)) > toleranceUs / 10) this.#decide(ownUs);
      if (Math.abs(ownUs - this.#zeroUs) <= toleranceUs) return now;
    }
    return { wallUs: Math.round(this.#zeroUs + now.monoMs * 1000), monoMs: now.monoMs };
  }

  /** A peer's message has come with a reading of its wall clock. */
  heard(nodeId: string, wallMs: number, now: Instant): void {
    const peerUs = zeroOf(wallMs * 1000, now);
    // With an empty database nothing shows which of two clocks is right, so the earlier one wins until the data has come.
    this.#zeroUs = Math.max(this.#zeroUs, zeroOf(this.#options.highest(), now));
    this.#zeros.set(nodeId, peerUs);
    this.#voters = [nodeId, ...this.#voters.filter((id) => id !== nodeId)].slice(0, votersMax);
    const ownUs = zeroOf(now.wallUs, now);
    this.#decide(ownUs);
    this.#judge(nodeId, peerUs, now);
    this.#judge(this.#options.nodeId, ownUs, now);
  }

  /** A member has left. A member that has failed keeps its vote, so that a gateway that is cut off still notices a jump. */
  forget(nodeId: string): void {
    this.#zeros.delete(nodeId);
    this.#wrong.delete(nodeId);
    this.#voters = this.#voters.filter((id) => id !== nodeId);
    this.#decidedAtUs = undefined;
    if (this.#voters.length === 0) this.#wrong.clear();
  }

  /** With an even number of clocks there are two medians. The one nearer to the present time wins, since the other has jumped. */
  #decide(ownUs: number): void {
    const zeros = [ownUs, ...this.#voters.flatMap((id) => this.#zeros.get(id) ?? [])].toSorted(
      (a, b) => a - b,
    );
    const [lower = ownUs, upper = ownUs] = [zeros[(zeros.length - 1) >> 1], zeros[zeros.length >> 1]];
    this.#zeroUs = Math.abs(upper - this.#zeroUs) < Math.abs(lower - this.#zeroUs) ? upper : lower;
    this.#decidedAtUs = ownUs;
  }

  #judge(nodeId: string, zeroUs: number, { monoMs }: Instant): void {
    const { changed } = this.#options;
    const offsetUs = zeroUs - this.#zeroUs;
    const known = this.#wrong.get(nodeId);
    if (Math.abs(offsetUs) <= toleranceUs) {
      this.#wrong.delete(nodeId);
      if (known?.offsetMs !== undefined) changed({ nodeId, offsetMs: 0 });
    } else if (known === undefined) this.#wrong.set(nodeId, { sinceMs: monoMs, offsetMs: undefined });
    else if (monoMs - known.sinceMs >= wrongForMs) {
      const offsetMs = Math.round(offsetUs / 1000);
      if (known.offsetMs === undefined) changed({ nodeId, offsetMs });
      known.offsetMs = offsetMs;
    }
  }
}

function zeroOf(wallUs: number, { monoMs }: Instant): number {
  return wallUs - monoMs * 1000;
}
