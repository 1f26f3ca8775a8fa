import { constants, performance, PerformanceObserver } from 'node:perf_hooks';
import { getHeapSpaceStatistics, setFlagsFromString, type HeapSpaceInfo } from 'node:v8';
import { runInNewContext } from 'node:vm';

/**
 * V8 lets the space of new objects grow to 64 MiB and more. A gateway is as fast with this much, in bytes, since next to
 * nothing of a request outlives it.
 */
const newSpaceBytesMax = 16 * 1024 * 1024;
/**
 * By how much old objects may grow between two full collections. Left to itself, V8 collects a small heap with each wave of
 * clients, and lets a large one grow fourfold.
 */
const [smallHeapBytesMax, smallGrowthPercent, largeGrowthPercent] = [80 * 1024 * 1024, 200, 80];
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
  const [setNewGrowth, setOldGrowth] = [flag('semi-space-growth-factor', 2), flag('heap-growing-percent', 0)];
  const growth = new PerformanceObserver((list) => {
    const spaces = getHeapSpaceStatistics();
    const space = (name: string): HeapSpaceInfo | undefined =>
      spaces.find((each) => each.space_name === name);
    // V8 shrinks the space when the process rests. It has to grow again with the next load.
    setNewGrowth((space('new_space')?.space_size ?? 0) < newSpaceBytesMax ? 2 : 1);
    if (!list.getEntries().some(isFullCollection)) return;
    const isSmall = (space('old_space')?.space_used_size ?? 0) < smallHeapBytesMax;
    setOldGrowth(isSmall ? smallGrowthPercent : largeGrowthPercent);
  });
  // Whoever starts Node with a size of their own is meant.
  if (!/semi-space|heap-growing/.test(`${process.execArgv.join(' ')} ${process.env['NODE_OPTIONS'] ?? ''}`)) {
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

/** Answers how to set a flag of V8 that has this value now. */
function flag(name: string, initial: number): (value: number) => void {
  let present = initial;
  return (value) => {
    if (value !== present) setFlagsFromString(`--${name}=${value}`);
    present = value;
  };
}

function isFullCollection(entry: object): boolean {
  return (entry as { detail?: { kind?: number } }).detail?.kind === constants.NODE_PERFORMANCE_GC_MAJOR;
}
