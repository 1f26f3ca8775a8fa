import { TimerQueue } from '../kernel/timer-queue.ts';

/** A callback at a time. Set `run` to null to cancel it. */
export interface Timer {
  readonly atMs: number;
  run: (() => void) | null;
}

/** Timers that can be cancelled. Cancelled ones stay in the queue until they reach its front. */
export class Timers {
  #queue = new TimerQueue<Timer>();

  at(atMs: number, run: () => void): Timer {
    const timer: Timer = { atMs, run };
    this.#queue.push(atMs, timer);
    return timer;
  }

  /** When the next one is due; Infinity when none is. */
  get nextMs(): number {
    this.#queue.dropStale(isCancelled);
    return this.#queue.nextMs;
  }

  /** Runs all timers that are due, also those that are set meanwhile. */
  runDue(nowMs: number): void {
    for (let timer = this.#queue.popDue(nowMs); timer !== undefined; timer = this.#queue.popDue(nowMs)) {
      const { run } = timer;
      timer.run = null;
      run?.();
    }
  }

  clear(): void {
    this.#queue = new TimerQueue();
  }
}

function isCancelled(timer: Timer): boolean {
  return timer.run === null;
}
