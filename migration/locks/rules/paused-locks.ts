/** Each may take a transaction, and the default budget allows 100 in half a second. */
export const pausedLocksMax = 100;
const valueBytesMax = 32 * 1024;

interface KeptLock {
  readonly key: string;
  readonly lockIndex: number;
  readonly isFree: boolean;
  readonly valueBytes: number;
}

/**
 * The locks that stay with the keeper until the write pause of a rollback. All others are restored before it, where a client of
 * Consul could take one that is free. So among many, those stay that have changed hands most often, and then the free ones.
 */
export function pausedLocks(kept: readonly KeptLock[]): readonly string[] {
  const lockIndexMin = kept.length > pausedLocksMax ? 2 : 0;
  return kept
    .filter(
      ({ lockIndex, isFree, valueBytes }) =>
        (isFree || lockIndex >= lockIndexMin) && valueBytes <= valueBytesMax,
    )
    .toSorted((a, b) => b.lockIndex - a.lockIndex)
    .slice(0, pausedLocksMax)
    .map(({ key }) => key);
}
