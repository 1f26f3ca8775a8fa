import type { RunnerPorts } from '../../../compat/checks/runner-ports.ts';

/**
 * A clock that the test moves. Timers fire in the order of their times, those of the same time in the order in which
 * they were set.
 */
export class FakePorts implements RunnerPorts {
  chance = 0.5;
  #nowMs = 0;
  #order = 0;
  readonly #timers = new Map<number, { readonly atMs: number; readonly call: () => void }>();

  monoMs(): number {
    return this.#nowMs;
  }

  random(): number {
    return this.chance;
  }

  setTimer(afterMs: number, call: () => void): () => void {
    const id = this.#order++;
    this.#timers.set(id, { atMs: this.#nowMs + afterMs, call });
    return () => this.#timers.delete(id);
  }

  get pending(): number {
    return this.#timers.size;
  }

  /** Moves the clock forward and fires the timers that are due. Promises settle after each timer. */
  async advance(ms: number): Promise<void> {
    const endMs = this.#nowMs + ms;
    await settle();
    for (;;) {
      const next = [...this.#timers].reduce<[number, { atMs: number; call: () => void }] | undefined>(
        (first, timer) => (first === undefined || timer[1].atMs < first[1].atMs ? timer : first),
        undefined,
      );
      if (next === undefined || next[1].atMs > endMs) break;
      this.#timers.delete(next[0]);
      this.#nowMs = Math.max(this.#nowMs, next[1].atMs);
      next[1].call();
      await settle();
    }
    this.#nowMs = endMs;
  }
}

/** Waits until all code that waits only for promises has run. */
export function settle(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}
