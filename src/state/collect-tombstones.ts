import { must } from '../kernel/assert.ts';
import { isReplicated } from './kinds.ts';
import { sweepLockRows, type SweepPosition } from './kv/sweep-lock-rows.ts';
import type { Row } from './store.ts';
import type { WriteScope } from './write-scope.ts';

/**
 * Removes tombstones that this gateway has shown for long enough and that every member has received. The same
 * command also runs `sweepLockRows`.
 */
export interface CollectTombstones {
  readonly kind: 'collect-tombstones';
  /** Removes tombstones with a modify index below this one. */
  readonly belowIndex: number;
  /**
   * Every member has received all that was written up to this stamp; later tombstones are kept. Default: no limit,
   * as there is no other member.
   */
  readonly stableStamp?: number;
  /** Limit for one commit, so that it stays short. */
  readonly limit: number;
  /** `Collected.next` of the command before. */
  readonly from?: SweepPosition;
}

export interface Collected {
  readonly kind: 'collected';
  /** The number of removed tombstones, or of removed local rows if that is higher. Below the limit, no tombstones are left. */
  readonly count: number;
  /** The first local row that was not examined. Missing: all were. */
  readonly next?: SweepPosition;
}

/** `dropped` is called with each removed tombstone of a replicated kind. */
export function collectTombstones(
  scope: WriteScope,
  command: CollectTombstones,
  dropped: (tombstone: Row) => void,
): Collected {
  // The index stands in for the stamp: it is never below it, and the stamp of a tombstone copied from Consul
  // is a ModifyIndex, which says nothing about the time.
  const belowIndex = Math.min(command.belowIndex, command.stableStamp ?? Infinity);
  const old = scope.view.tombstones(belowIndex, command.limit);
  for (const { kind, key } of old) {
    if (isReplicated(kind)) dropped(must(scope.view.get(kind, key)));
    scope.removeRow(kind, key);
  }
  const { count, next } = sweepLockRows(scope, command.limit, command.from);
  return { kind: 'collected', count: Math.max(old.length, count), ...(next && { next }) };
}
