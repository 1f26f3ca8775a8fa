import type { Clock } from '../../src/kernel/clock.ts';

/** Delays writes that no client waits for, so that many share one commit. Each commit briefly blocks the event loop. */
export class SharedCommits {
  readonly #clock: Clock;
  readonly #msMax: number;
  #waiting: (() => void)[] = [];

  constructor(clock: Clock, msMax: number) {
    this.#clock = clock;
    this.#msMax = msMax;
  }

  /** Resolves after at most `msMax`, for all waiting callers at once. */
  next(): Promise<void> {
    if (this.#waiting.length === 0) void this.#clock.sleep(this.#msMax).then(() => this.now());
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** Ends the delay now, because a client has started to wait for one of the writes. */
  now(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
