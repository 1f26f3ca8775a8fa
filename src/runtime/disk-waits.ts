import type { Disk } from '../state/store.ts';
import type { Timers } from './timers.ts';

// All times are in milliseconds.

/** Inputs that have waited so long for the disk are late: probes among them are answered without the machine. */
const lateMs = 20;

/** A wait of so long is reported. */
const reportedMs = 100;

/** A disk that takes longer is waited for on this thread. So inputs do not pile up, and other gateways find this one failed. */
const hungMs = 10_000;

export interface DiskWaitsOptions {
  readonly disk: Disk;
  readonly timers: Timers;
  /** Monotonic. */
  readonly nowMs: () => number;
  /** Called when `isLate` turns true. */
  readonly onLate: () => void;
  /** Called at the end of a long wait. */
  readonly onSlow?: ((ms: number) => void) | undefined;
  readonly onError: (error: unknown) => void;
}

/** Waits for the disk on behalf of the drive loop, and acts when a wait gets long. */
export class DiskWaits {
  readonly #options: DiskWaitsOptions;
  #isLate = false;

  constructor(options: DiskWaitsOptions) {
    this.#options = options;
  }

  /** Whether the present wait is a long one. */
  get isLate(): boolean {
    return this.#isLate;
  }

  /** Calls once, when a transaction may begin. */
  whenIdle(call: () => void): void {
    const { disk, timers, nowMs, onLate, onSlow } = this.#options;
    if (!disk.isBusy()) return call();
    const beganMs = nowMs();
    let cancel = timers.after(lateMs, () => {
      cancel = timers.after(hungMs, () => this.#block());
      this.#isLate = true;
      onLate();
    });
    disk.whenIdle(() => {
      cancel();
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
