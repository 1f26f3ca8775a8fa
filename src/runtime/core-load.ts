import { readFileSync } from 'node:fs';
import { performance } from 'node:perf_hooks';

const sampleMs = 1000;
/** The core becomes full when the mean load of the last 10 samples reaches 0.85. */
const [fullLoad, fullSamples] = [0.85, 10];
/** It stops being full when the mean of the last 3 samples falls below 0.7. */
const [freeLoad, freeSamples] = [0.7, 3];

/** Whether the one core that a gateway can use is full. A stall of any length is only one sample. */
export class CoreLoad {
  #samples: readonly number[] = [];
  #isFull = false;

  /** It has been so for about ten seconds. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** It is full, or was in the last second. Whatever the gateway waits for then seems slow. */
  get isBusy(): boolean {
    return this.#isFull || this.#mean(1) >= fullLoad;
  }

  /** `load`: from 0 to 1. */
  add(load: number): void {
    this.#samples = [...this.#samples.slice(1 - fullSamples), load];
    this.#isFull =
      this.#mean(freeSamples) >= freeLoad && (this.#isFull || this.#mean(fullSamples) >= fullLoad);
  }

  /** Samples this thread each second, and then calls back. Returns how to stop. */
  start(onSample: () => void): () => void {
    let [loop, wantedMs] = [performance.eventLoopUtilization(), runnableMs()];
    const timer = setInterval(() => {
      const [loopBefore, beforeMs] = [loop, wantedMs];
      [loop, wantedMs] = [performance.eventLoopUtilization(), runnableMs()];
      const { active, idle } = performance.eventLoopUtilization(loop, loopBefore);
      this.add(Math.min(1, Math.max(active, wantedMs - beforeMs) / (active + idle || 1)));
      onSample();
    }, sampleMs).unref();
    return () => clearInterval(timer);
  }

  #mean(samples: number): number {
    return this.#samples.slice(-samples).reduce((sum, load) => sum + load, 0) / samples;
  }
}

/**
 * How long the main thread has run or waited for a processor; 0 where the system does not tell. The event loop counts the wait after
 * a wake-up as idle, and so misses a core that Consul or a quota has used up.
 */
function runnableMs(): number {
  try {
    const [ranNs = 0, waitedNs = 0] = readFileSync('/proc/self/schedstat', 'latin1').split(' ').map(Number);
    return (ranNs + waitedNs) / 1e6;
  } catch {
    return 0;
  }
}
