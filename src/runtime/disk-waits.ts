import type { Disk } from '../state/store.ts';
import type { Timers } from './timers.ts';

// All times are in milliseconds.

/** Inputs that have waited this long for the disk are late: probes and heartbeats among them are answered at once. */
const lateMs = 20;

/** A longer gap between two looks at the disk was a stall of this process. The flush may have ended long before the second look. */
const gapMsMax = 100;

/** A disk that takes longer has stalled: this gateway's state may be out of date by now. */
const stalledMs = 2000;

/** A longer wait is reported. */
const reportedMs = 100;

/**
 * A wait has up to four flushes, and the end of each is noticed only in the next turn of the event loop. So the first looks can find
 * a fast disk busy, however long this process took between them. In the reported time each of them counts for `lateMs` at most.
 */
const doubtfulLooks = 5;

/** After a wait of the first length, the disk counts as slow for the second. An idle group flushes within that time. */
const [slowMs, slowForMs] = [1000, 5000];

/** A disk that takes longer is waited for on this thread. So inputs do not pile up, and other gateways find this one failed. */
const hungMs = 10_000;

export interface DiskWaitsOptions {
  readonly disk: Disk;
  readonly timers: Timers;
  readonly monoMs: () => number;
  /** Called when `isLate` turns true. */
  readonly onLate: () => void;
  /** Called then, and every `lateMs` until the wait ends. */
  readonly onWaiting: (waitedMs: number) => void;
  /** Called when `isStalled` turns true. */
  readonly onStalled: () => void;
  /** Called at the end of a long wait that the event loop does not explain. */
  readonly onSlow?: ((ms: number) => void) | undefined;
  readonly onError: (error: unknown) => void;
}

/** Waits for the disk on behalf of the drive loop, and acts when a wait gets long. */
export class DiskWaits {
  readonly #options: DiskWaitsOptions;
  #isLate = false;
  #isStalled = false;
  #slowUntilMs = -Infinity;

  constructor(options: DiskWaitsOptions) {
    this.#options = options;
  }

  /** Whether the present wait is a long one. */
  get isLate(): boolean {
    return this.#isLate;
  }

  /** Whether it is so long that other servers may have gone on without this one. */
  get isStalled(): boolean {
    return this.#isStalled;
  }

  /** Whether a wait of the last seconds was long. Between two flushes, a slow disk looks like a fast one. */
  get isSlow(): boolean {
    return this.#options.monoMs() < this.#slowUntilMs;
  }

  /** Calls once, when a transaction may begin. */
  whenIdle(call: () => void): void {
    const { disk, timers, monoMs, onSlow } = this.#options;
    if (!disk.isBusy()) return call();
    let [lookedMs, waitedMs, diskMs, looks] = [monoMs(), 0, 0, 0];
    const look = (): number => {
      const beforeMs = lookedMs;
      lookedMs = monoMs();
      const gapMs = Math.min(lookedMs - beforeMs, waitedMs < hungMs ? gapMsMax : Infinity);
      diskMs += ++looks <= doubtfulLooks ? Math.min(gapMs, lateMs) : gapMs;
      return (waitedMs += gapMs);
    };
    const again = (): void => {
      cancel = timers.after(lateMs, again);
      this.#waited(look());
    };
    let cancel = timers.after(lateMs, again);
    disk.whenIdle(() => {
      cancel();
      this.#isLate = this.#isStalled = false;
      look();
      if (diskMs > reportedMs) onSlow?.(diskMs);
      call();
    });
  }

  #waited(ms: number): void {
    const { monoMs, onLate, onWaiting, onStalled } = this.#options;
    const [wasLate, wasStalled] = [this.#isLate, this.#isStalled];
    this.#isLate = true;
    this.#isStalled = ms >= stalledMs;
    if (ms >= slowMs) this.#slowUntilMs = monoMs() + slowForMs;
    if (!wasLate) onLate();
    onWaiting(ms);
    if (this.#isStalled && !wasStalled) onStalled();
    if (ms >= hungMs) this.#block();
  }

  #block(): void {
    try {
      this.#options.disk.hurry();
    } catch (error) {
      this.#options.onError(error);
    }
  }
}
