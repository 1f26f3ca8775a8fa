import { must } from '../kernel/assert.ts';
import { isReplicated, Kind } from './kinds.ts';
import { hasEnded } from './kv/lock-delays.ts';
import { isUnusedNote } from './kv/lock-terms.ts';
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

type SweepPosition = Pick<Row, 'kind' | 'key'>;

/** A command examines this many local rows for each that it may remove. */
const examinedPerRemoval = 8;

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
  const { count, next } = sweepLocalRows(scope, command);
  return { kind: 'collected', count: Math.max(old.length, count), ...(next && { next }) };
}

/** Removes local rows that are no longer needed. No index finds them, so a series of commands examines all rows of their kinds. */
function sweepLocalRows(scope: WriteScope, { from, limit }: CollectTombstones): Omit<Collected, 'kind'> {
  const sweeps: readonly (readonly [Kind, (row: Row) => boolean])[] = [
    [Kind.lockDelay, (row) => hasEnded(scope, row)],
    [Kind.lockTerms, (row) => isUnusedNote(scope, row)],
  ];
  let [count, left] = [0, examinedPerRemoval * limit];
  const first = from === undefined ? 0 : sweeps.findIndex(([kind]) => kind === from.kind);
  for (const [kind, isUnneeded] of sweeps.slice(first)) {
    for (const row of [...scope.view.range(kind, kind === from?.kind ? from.key : '', undefined, left + 1)]) {
      if (count === limit || left === 0) return { count, next: { kind, key: row.key } };
      left -= 1;
      if (!isUnneeded(row)) continue;
      scope.removeRow(kind, row.key);
      count += 1;
    }
  }
  return { count };
}
