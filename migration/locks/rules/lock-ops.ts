/** The lock of a key. `session` is empty while the lock is free. */
export interface LockState {
  readonly session: string;
  readonly lockIndex: number;
}

/** An operation of a transaction on one key. `set` keeps the holder, and resets `LockIndex` to 0. */
export type LockOp =
  | { readonly verb: 'lock' | 'unlock'; readonly session: string }
  | { readonly verb: 'set' };

/** The operations of one transaction. Unless it `isLast`, it leaves the lock with the keeper, and another must follow. */
export interface LockOps {
  readonly ops: readonly LockOp[];
  readonly isLast: boolean;
}

/** Each takes two operations, and Consul 1.8 accepts 64 in a transaction. */
const acquisitionsPerTxn = 28;

/** Gives a lock to the keeper. `holder` is who has it at Consul. */
export function opsToKeep(holder: string, keeper: string): readonly LockOp[] {
  return holder === keeper ? [] : [...unlock(holder), { verb: 'lock', session: keeper }];
}

/**
 * Gives a lock at Consul the holder and the `LockIndex` that are `wanted`. Consul cannot be told a `LockIndex`, but a plain write
 * resets it and each acquisition adds one. So the keeper counts it up:
 *
 *     Consul has (keeper, 4), wanted is (H, 3):   unlock keeper, set, 2 x (lock keeper, unlock keeper), lock H
 *
 * Without a keeper only the holder is set.
 */
export function opsToRestore(there: LockState, wanted: LockState, keeper: string | undefined): LockOps {
  const lock: readonly LockOp[] = wanted.session === '' ? [] : [{ verb: 'lock', session: wanted.session }];
  const isCounted = keeper === undefined || there.lockIndex === wanted.lockIndex;
  if (isCounted && there.session === wanted.session) return { ops: [], isLast: true };
  const ops = [...unlock(there.session)];
  if (keeper === undefined) return { ops: [...ops, ...lock], isLast: true };
  if (wanted.lockIndex === 0) return { ops: [...ops, ...lock, { verb: 'set' }], isLast: true };
  const target = wanted.lockIndex - lock.length;
  const isAbove = there.lockIndex > target;
  if (isAbove) ops.push({ verb: 'set' });
  const missing = isAbove ? target : target - there.lockIndex;
  for (let i = 0; i < Math.min(missing, acquisitionsPerTxn); i++)
    ops.push({ verb: 'lock', session: keeper }, ...unlock(keeper));
  return missing > acquisitionsPerTxn
    ? { ops: ops.slice(0, -1), isLast: false }
    : { ops: [...ops, ...lock], isLast: true };
}

function unlock(session: string): readonly LockOp[] {
  return session === '' ? [] : [{ verb: 'unlock', session }];
}
