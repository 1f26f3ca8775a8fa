import { Slots } from '../../../src/kernel/slots.ts';
import { Task } from '../../../src/kernel/task.ts';
import { TokenBucket } from '../../../src/kernel/token-bucket.ts';
import type { ReplicationDeps } from '../deps.ts';
import { describe, isUnreachable, orAborted } from '../errors.ts';
import { WatchDelay } from './watch-delay.ts';

/** What a table needs of the loop of one of its parts. */
export interface TableMember {
  /** The table index was read, by a request that was sent at `askedMs`. A silent watch counts as current up to `silentMs`. */
  renew(askedMs: number, silentMs: number): void;
  /** Nothing that was proved about the part can be relied on any more. */
  distrust(): void;
}

/** One value of a table's index. The parts that were proved at this value share it, so one assignment extends all their proofs. */
export interface IndexReading {
  readonly index: number;
  /** When the last request that returned this value was sent. */
  askedMs: number;
}

/** Parts of a table that are polled or copied at once. More would only wait for the request budget, ahead of urgent requests. */
export const looksAtOnce = 6;

/**
 * A read counts for at most this multiple of the latency limit. Parts rest for as long as the latency, and a read may have taken
 * an hour because this gateway was frozen.
 */
const latencyFactorMax = 10;

/** Reads one of Consul's table indexes regularly, and shares the polling of that table among its parts. */
export class Table {
  /** The table's index at Consul, as of the last read. Undefined: that read has failed. */
  index: number | undefined;
  problem: string | undefined;
  readonly members = new Set<TableMember>();
  /** The members that learn of each read of the index. The others rest in a silent watch, and look at `silentMs` when asked. */
  readonly awake = new Set<TableMember>();
  /** The latest time up to which a silent watch has counted as current. */
  silentMs = -Infinity;
  readonly slots = new Slots(looksAtOnce);
  readonly watchDelay = new WatchDelay();
  readonly task: Task;
  readonly #deps: ReplicationDeps;
  readonly #read: () => Promise<number>;
  readonly #pollBytes: TokenBucket;
  #reading: IndexReading | undefined;
  #latencyMs = 0;

  constructor(deps: ReplicationDeps, read: () => Promise<number>) {
    const { gateway, limits } = deps;
    this.#deps = deps;
    this.#read = read;
    const rate = limits.pollBytesPerSecond;
    this.#pollBytes = new TokenBucket(rate, 2 * rate, gateway.clock.monoMs());
    this.task = new Task(gateway.clock, { round: () => this.#round(), retryMs: limits.tickMs });
  }

  /** Undefined: the last read has failed. */
  get reading(): IndexReading | undefined {
    return this.index === undefined ? undefined : this.#reading;
  }

  /** Consul's latency if it is above the limit, and otherwise 0. */
  get slowMs(): number {
    return this.#latencyMs > this.#deps.limits.sourceLatencyMsMax ? this.#latencyMs : 0;
  }

  /** How long polling has to pause after it has read this many bytes. */
  pauseAfter(bytes: number): number {
    return this.#pollBytes.reserve(this.#deps.gateway.clock.monoMs(), bytes);
  }

  /** Reads the index now. */
  async refresh(): Promise<number> {
    const { gateway, limits, throttles, recheckSource } = this.#deps;
    const askedMs = gateway.clock.monoMs();
    const before = this.index ?? 0;
    const index = await this.#read().catch((error: unknown) => {
      if (isUnreachable(error)) recheckSource();
      this.index = undefined;
      this.problem = describe(error);
      throw error;
    });
    const tookMs = Math.min(gateway.clock.monoMs() - askedMs, latencyFactorMax * limits.sourceLatencyMsMax);
    this.#latencyMs = 0.7 * this.#latencyMs + 0.3 * tookMs;
    if (this.slowMs > 0) throttles.note('Consul responds slowly', 5000);
    // Only a restored snapshot lowers a table index. Watches do not notice that.
    if (index < before) for (const member of this.members) member.distrust();
    if (askedMs < (this.#reading?.askedMs ?? -Infinity)) return index;
    if (this.#reading?.index === index) this.#reading.askedMs = askedMs;
    else this.#reading = { index, askedMs };
    this.index = index;
    this.watchDelay.sawIndex(index, gateway.clock.monoMs());
    this.problem = undefined;
    const silentMs = askedMs - this.watchDelay.delayMs(askedMs);
    this.silentMs = Math.max(this.silentMs, silentMs);
    for (const member of this.awake) member.renew(askedMs, silentMs);
    return index;
  }

  async #round(): Promise<number> {
    const { gateway, paused, limits, signal } = this.#deps;
    await orAborted(paused(), signal);
    if (this.members.size === 0) return Infinity;
    await this.refresh();
    // Wake-ups during this rest cause one read.
    await gateway.clock.sleep(limits.restMs, signal);
    return Math.max(1, limits.tickMs - limits.restMs);
  }
}
