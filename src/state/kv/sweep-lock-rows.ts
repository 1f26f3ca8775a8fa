import { Kind } from '../kinds.ts';
import type { Row } from '../store.ts';
import type { WriteScope } from '../write-scope.ts';
import { hasEnded } from './lock-delays.ts';
import { isUnusedNote } from './lock-terms.ts';

export type SweepPosition = Pick<Row, 'kind' | 'key'>;

/** A command examines this many local rows for each that it may remove. */
const examinedPerRemoval = 8;

/**
 * Removes up to `limit` local rows of locks that are no longer needed: lock-delays that have ended, and unused notes of lock terms.
 * No index finds them, so a series of calls examines all rows of these kinds. Each call starts at the `next` of the one before.
 */
export function sweepLockRows(
  scope: WriteScope,
  limit: number,
  from?: SweepPosition,
): { readonly count: number; readonly next?: SweepPosition } {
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
