import { Scheduler } from '../../src/kernel/scheduler.ts';

/**
 * The real scheduler with a clock that stands still, so that tasks pause at the same steps on every machine. `beforeSlice` is
 * called before each slice of a task but its first.
 */
export function countingScheduler(sliceSteps?: number, beforeSlice?: () => void): Scheduler {
  const scheduler = new Scheduler(
    { monoMs: () => 0, defer: (callback) => setImmediate(callback) },
    { sliceSteps },
  );
  scheduler.observe = (_, slice) => {
    beforeSlice?.();
    return slice();
  };
  return scheduler;
}

/** Runs `work` while each reading of the clock takes a millisecond, so that the process's scheduler pauses wherever it can. */
export async function withShortSlices<T>(work: () => Promise<T>): Promise<T> {
  let nowMs = performance.now();
  performance.now = () => (nowMs += 1);
  try {
    return await work();
  } finally {
    Reflect.deleteProperty(performance, 'now');
    // The next round ends the open slice, whose end lies far ahead on the real clock.
    await new Promise((resolve) => setImmediate(resolve));
  }
}
