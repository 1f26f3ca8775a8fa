import type { Disk } from '../state/store.ts';

// All times are in milliseconds.

/** After a client that needs no commit, more of them are expected for so long. Guess. */
const readersMs = 250;

/** After a commit that took longer than the first, the disk counts as slow for the second. A shorter one may have waited for a processor. */
const [quickMsMax, slowForMs] = [50, 10_000];

/** Inputs that have waited so long for the disk are late: probes among them are answered without the machine. */
const lateMs = 20;

/** A wait of so long is reported. */
const reportedMs = 100;

/** A disk that takes longer is waited for on this thread. So inputs do not pile up, and other gateways find this one failed. */
const hungMs = 10_000;

export interface DiskWaitsOptions {
  readonly disk: Disk;
  /** Monotonic. */
  readonly nowMs: () => number;
  /** Called when `isLate` turns true. */
  readonly onLate: () => void;
  /** Called at the end of a long wait. */
  readonly onSlow?: ((ms: number) => void) | undefined;
  readonly onError: (error: unknown) => void;
}

/**
 * Decides how the drive loop waits for its disk. A flush in the background lets readers go on, and costs each commit two switches
 * between threads. So the loop saves these while nobody reads and the disk is quick.
 */
export class DiskWaits {
  readonly #options: DiskWaitsOptions;
  #beganMs = 0;
  #readMs = -Infinity;
  #slowMs = -Infinity;
  #isLate = false;

  constructor(options: DiskWaitsOptions) {
    this.#options = options;
  }

  /** Whether the present wait is a long one. */
  get isLate(): boolean {
    return this.#isLate;
  }

  noteReader(): void {
    this.#readMs = this.#options.nowMs();
  }

  /** A commit begins. Answers whether to flush it in the background. */
  beginCommit(): boolean {
    const now = (this.#beganMs = this.#options.nowMs());
    return now - this.#readMs < readersMs || now - this.#slowMs < slowForMs;
  }

  /** The commit is on disk. */
  endCommit(): void {
    const now = this.#options.nowMs();
    if (now - this.#beganMs > quickMsMax) this.#slowMs = now;
  }

  /** Calls once, when a transaction may begin. */
  whenIdle(call: () => void): void {
    const { disk, nowMs, onLate, onSlow } = this.#options;
    if (!disk.isBusy()) return call();
    const beganMs = nowMs();
    let timer = setTimeout(() => {
      timer = setTimeout(() => this.#block(), hungMs);
      this.#isLate = true;
      onLate();
    }, lateMs);
    disk.whenIdle(() => {
      clearTimeout(timer);
      this.#isLate = false;
      const ms = nowMs() - beganMs;
      if (ms >= reportedMs) onSlow?.(ms);
      call();
    });
  }

  #block(): void {
    try {
      this.#options.disk.hurry();
    } catch (error) {
      this.#options.onError(error);
    }
  }
}
