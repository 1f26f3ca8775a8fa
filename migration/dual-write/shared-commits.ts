import type { Clock } from '../ports/clock.ts';

/** Holds back work that nobody waits for, so that much of it shares one commit: each commit stops all else for a moment. */
export class SharedCommits {
  readonly #clock: Clock;
  readonly #msMax: number;
  #waiting: (() => void)[] = [];

  constructor(clock: Clock, msMax: number) {
    this.#clock = clock;
    this.#msMax = msMax;
  }

  /** Resolves after `msMax` at most, for all who came meanwhile at once. */
  next(): Promise<void> {
    if (this.#waiting.length === 0) void this.#clock.sleep(this.#msMax).then(() => this.now());
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** Somebody waits after all. */
  now(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
