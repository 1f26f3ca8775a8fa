import { Slots } from '../../../src/kernel/slots.ts';
import type { ReplicationDeps } from '../deps.ts';
import { roles, type Part } from './part.ts';

/** What decides whether a part gets a watch. */
export interface Watcher {
  readonly part: Part;
  readonly changedMs: number;
}

/** Consul waits for ten minutes at most, including the sixteenth that it adds. */
const [waitMsMax, answerMsMax] = [560_000, 600_000];
/** A watch that times out sends its whole response. Waits are long enough to keep timeouts at about these rates. */
const [timeoutBytesPerSecond, timeoutsPerSecond] = [30_000, 20];
/** Thousands of watches that start at once must not queue for the request budget ahead of everything else. */
const startsAtOnce = 12;

/** Decides which parts have a blocking query, and how long such queries wait. */
export class Watches {
  readonly starts = new Slots(startsAtOnce);
  waitMs: number;
  readonly #deps: ReplicationDeps;
  /** The parts that are polled because the connections allow no watch for them. Empty while every part has a watch. */
  #polled: ReadonlySet<Watcher> = new Set();
  #running = 0;
  #ceilingMs = waitMsMax;
  #cut = { afterMs: 0, atMs: -Infinity, times: 0 };

  constructor(deps: ReplicationDeps) {
    this.#deps = deps;
    this.waitMs = deps.limits.waitMs;
  }

  get max(): number {
    return Math.min(
      this.#deps.reader.watchesMax,
      Math.floor((2 * timeoutsPerSecond * this.#ceilingMs) / 1000),
    );
  }

  /** Whether there are too few watches for this part to have one. */
  isPolled(watcher: Watcher): boolean {
    return this.#polled.has(watcher);
  }

  hasRoomFor(watcher: Watcher): boolean {
    const { waitIndex, role } = watcher.part;
    // Some watches are kept for health and the lists, which may come after all others have begun to wait.
    const kept = role === 'data' ? Math.min(6, this.max >> 2) : 0;
    return waitIndex > 0 && this.#running < this.max - kept && !this.#polled.has(watcher);
  }

  async run<T>(watch: () => Promise<T>): Promise<T> {
    this.#running += 1;
    try {
      return await watch();
    } finally {
      this.#running -= 1;
    }
  }

  /**
   * Resolves when the watches that now wait to start have started. A part ages until its watch has started, so the initial
   * copy must not read parts faster than that.
   */
  async started(signal: AbortSignal): Promise<void> {
    (await this.starts.take(signal))?.();
  }

  /** Watches go by role, and then to the parts that changed last. A running watch is never interrupted: Consul would keep it. */
  assign(watchers: Iterable<Watcher>): void {
    const all = [...watchers];
    const able = all.filter(({ part }) => part.waitIndex > 0);
    const rank = ({ part }: Watcher): number => roles.indexOf(part.role);
    const { max } = this;
    if (able.length > max) able.sort((a, b) => rank(a) - rank(b) || b.changedMs - a.changedMs);
    this.#polled = new Set(able.splice(max));
    const bytes = able.reduce((sum, { part }) => sum + part.probeBytes, 0);
    // Parts that are not read yet count too, or the first watches would all time out during the initial copy.
    const seconds = Math.max(bytes / timeoutBytesPerSecond, Math.min(max, all.length) / timeoutsPerSecond);
    this.waitMs = Math.max(this.#deps.limits.waitMs, Math.min(this.#ceilingMs, 1000 * seconds));
  }

  /**
   * To be called when a watch has failed. A proxy with a time limit cuts watches at different moments and at the same age, whereas
   * an outage ends them at the same moment.
   */
  failedAfter(afterMs: number): void {
    // Consul would have responded by then, so no time limit has cut this watch. This gateway may have been frozen.
    if (afterMs > answerMsMax) return;
    const { gateway, limits } = this.#deps;
    const atMs = gateway.clock.monoMs();
    if (afterMs < limits.waitMs || atMs - this.#cut.atMs < 2 * limits.tickMs) return;
    const isSameAge = Math.abs(afterMs - this.#cut.afterMs) < afterMs / 50;
    this.#cut = { afterMs, atMs, times: isSameAge ? this.#cut.times + 1 : 1 };
    if (this.#cut.times !== 3) return;
    this.#ceilingMs = 0.85 * afterMs;
    gateway.log.warn(
      { afterMs: Math.round(afterMs) },
      'blocking queries to Consul are cut, so replication polls more: raise the time limit of the proxy before Consul to 10m',
    );
  }
}
