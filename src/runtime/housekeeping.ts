import type { Collected } from '../state/collect-tombstones.ts';
import type { DriveLoop } from './drive-loop.ts';

export interface HousekeepingOptions {
  readonly loop: DriveLoop;
  readonly monoMs: () => number;
  /** The highest index that this gateway has shown. */
  readonly highestIndex: () => number;
  /** How long a deletion is remembered at least (Consul's tombstone_ttl: 15 minutes). */
  readonly tombstoneMs: number;
  readonly intervalMs: number;
  /** The stamp up to which everybody who needs to hear of a deletion has; undefined: nobody else does. */
  readonly stableStamp?: () => number | undefined;
  /** Called every few seconds, to check that the database file is still in place. */
  readonly checkFile?: () => void;
}

const checkIntervalMs = 5000;

/** Tombstones that one commit removes at most: some milliseconds of work. */
const collectMax = 64;

/** Regularly removes old tombstones and checks the database file. Returns a function that stops it. */
export function startHousekeeping(options: HousekeepingOptions): () => void {
  const { loop, monoMs, highestIndex, tombstoneMs, intervalMs } = options;
  /** Indexes since the start, oldest first: what was shown long enough is told by them, not by the wall clock. */
  const shown = [{ atMs: monoMs(), index: highestIndex() }];
  let belowIndex = 0;
  const collect = (from?: Collected['next']): void => {
    const stableStamp = options.stableStamp?.();
    const stable = stableStamp === undefined ? {} : { stableStamp };
    loop.propose(
      { kind: 'collect-tombstones', belowIndex, ...stable, ...(from && { from }), limit: collectMax },
      (outcome) => {
        if (outcome.kind !== 'collected') return;
        if (outcome.count === collectMax || outcome.next !== undefined) collect(outcome.next);
      },
    );
  };
  const timer = setInterval(() => {
    const now = monoMs();
    for (; shown[0] !== undefined && shown[0].atMs <= now - tombstoneMs; shown.shift()) {
      belowIndex = shown[0].index + 1;
    }
    shown.push({ atMs: now, index: highestIndex() });
    collect();
  }, intervalMs);
  timer.unref();
  const checking = setInterval(() => options.checkFile?.(), checkIntervalMs);
  checking.unref();
  return () => {
    clearInterval(timer);
    clearInterval(checking);
  };
}
