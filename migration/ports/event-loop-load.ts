import { performance } from 'node:perf_hooks';

/** Measures the share of its time that this thread's event loop was at work, each time since the last call. */
export function eventLoopLoad(): () => number {
  let last = performance.eventLoopUtilization();
  return () => {
    const now = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(now, last);
    last = now;
    return utilization;
  };
}
