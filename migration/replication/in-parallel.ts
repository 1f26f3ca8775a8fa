import { replicationScheduler } from '../../src/runtime/scheduler.ts';
import { someAtOnce } from '../ports/some-at-once.ts';

/** As `someAtOnce`, in the time slices of replication's scheduler. */
export function inParallel<T>(
  items: readonly T[],
  work: (item: T) => Promise<unknown>,
  atOnce?: number,
): Promise<void> {
  return someAtOnce(items, work, atOnce, replicationScheduler);
}
