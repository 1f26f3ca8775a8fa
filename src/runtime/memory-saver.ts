import { performance, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/**
 * V8 lets the space of new objects grow to 64 MiB and more. A gateway is as fast with this much, in bytes, since next to
 * nothing of a request outlives it.
 */
const newSpaceBytesMax = 16 * 1024 * 1024;
/** A collection takes about a millisecond for each of these; more than some dozens would be felt by clients. */
const heapMibMax = 128;
/** Shares of time that the event loop is busy. Guesses. */
const busyMin = 0.2;
const idleMax = 0.05;

/**
 * Has the process take less memory under load, and give back what it took once the load is over: V8 by itself does so only
 * with the next collection, for which an idle gateway has no reason. Answers how to stop.
 */
export function saveMemory(intervalMs = 30_000): () => void {
  let mayGrow = true;
  const growth = new PerformanceObserver(() => {
    const space = getHeapSpaceStatistics().find(({ space_name: name }) => name === 'new_space');
    // V8 shrinks the space when the process rests. It has to grow again with the next load.
    const isSmall = (space?.space_size ?? 0) < newSpaceBytesMax;
    if (isSmall !== mayGrow) setFlagsFromString(`--semi-space-growth-factor=${isSmall ? 2 : 1}`);
    mayGrow = isSmall;
  });
  // Whoever starts Node with a size of their own is meant.
  if (!/semi-space/.test(`${process.execArgv.join(' ')} ${process.env['NODE_OPTIONS'] ?? ''}`)) {
    growth.observe({ entryTypes: ['gc'] });
  }
  let last = performance.eventLoopUtilization();
  let wasBusy = false;
  const timer = setInterval(() => {
    const now = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(now, last);
    last = now;
    if (utilization > busyMin) wasBusy = true;
    if (!wasBusy || utilization > idleMax) return;
    wasBusy = false;
    // V8 goes on from there, in small steps, until it has given back what is empty.
    if (process.memoryUsage().heapUsed > heapMibMax * 1024 * 1024) return;
    setFlagsFromString('--expose-gc');
    (runInNewContext('gc') as () => void)();
  }, intervalMs);
  timer.unref();
  return () => {
    clearInterval(timer);
    growth.disconnect();
  };
}
