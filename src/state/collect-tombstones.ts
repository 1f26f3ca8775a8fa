import { must } from '../kernel/assert.ts';
import { isReplicated, Kind } from './kinds.ts';
import { removeEndedLockDelays } from './kv/lock-delays.ts';
import { removeUnusedLockTerms } from './kv/lock-terms.ts';
import type { Row } from './store.ts';
import type { WriteScope } from './write-scope.ts';

/**
 * Removes tombstones that this gateway has shown for long enough and that every member has received, and lock-delays
 * that have ended.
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
}

export interface Collected {
  readonly kind: 'collected';
  /** Number of removed tombstones. Below the limit, none are left to remove. */
  readonly count: number;
}

/** `dropped` is called with each removed tombstone of a replicated kind. */
export function collectTombstones(
  scope: WriteScope,
  command: CollectTombstones,
  dropped: (tombstone: Row) => void,
): Collected {
  // The index stands in for the stamp: it is never below it, and the stamp of a tombstone copied from a source
  // Consul is a ModifyIndex, which says nothing about the time.
  const belowIndex = Math.min(command.belowIndex, command.stableStamp ?? Infinity);
  const old = scope.view.tombstones(belowIndex, command.limit);
  for (const { kind, key } of old) {
    if (isReplicated(kind)) dropped(must(scope.view.get(kind, key)));
    scope.removeRow(kind, key);
  }
  // Releases before 0.5 stored index floors with a value.
  for (const { kind, key, value, modifyIndex } of [
    ...scope.view.range(Kind.indexFloor, '', undefined, command.limit),
  ])
    if (value !== null && modifyIndex < belowIndex) scope.removeRow(kind, key);
  removeEndedLockDelays(scope, command.limit);
  removeUnusedLockTerms(scope, command.limit);
  return { kind: 'collected', count: old.length };
}
