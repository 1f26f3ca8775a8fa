import { replicationScheduler } from '../../src/runtime/scheduler.ts';
import { someAtOnce } from '../ports/some-at-once.ts';

/** As `someAtOnce`, in replication's turns of the event loop. */
export function inParallel<T>(
  items: readonly T[],
  work: (item: T) => Promise<unknown>,
  atOnce?: number,
): Promise<void> {
  return someAtOnce(items, work, atOnce, replicationScheduler);
}
