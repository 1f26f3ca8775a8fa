import type { Content } from '../reverse/rules/reverse-action.ts';

/**
 * How far a lock at Consul is from the goal of `SourceLocks`.
 *
 * - `settled`: it is at its goal;
 * - `due`: it is to be read at Consul, and written if it differs;
 * - `counting`: as `due`, while the keeper holds it between two transactions that count `LockIndex` up;
 * - `postponed`: its holder may still read it at Consul, so it waits until all gateways have applied the cutover;
 * - `refused`: Consul has refused its last write, which is tried again at `retryMs`, on the monotonic clock.
 */
export type Progress =
  | { readonly state: 'settled' | 'due' | 'counting' | 'postponed' }
  | { readonly state: 'refused'; readonly why: string; readonly retryMs: number };

export interface LockRecord {
  readonly progress: Progress;
  /** Since when it is not settled, on the monotonic clock. */
  readonly sinceMs: number;
  /** The lock is settled by the write that is under way. */
  readonly isLastWrite: boolean;
  /** The keeper is to hold it. */
  readonly isKept: boolean;
  /** The keeper is to take it with the write of its value, which the present batch of keys makes. */
  readonly isInBatch: boolean;
  /** It was held when reverse replication began. A contender may wait for it at Consul, so its key stays at Consul. */
  readonly isLasting: boolean;
  /** Its key was deleted at the gateways so long ago that it is to be deleted at Consul. */
  readonly isExpired: boolean;
  /** Its `LockIndex` may differ at Consul. */
  readonly isMiscounted: boolean;
  /** The rollback frees it, because Consul does not accept its holder. */
  readonly isLost: boolean;
  /** The contents that the key can have at Consul after its session has ended. Null: deleted. */
  readonly leftBehind: readonly (Content | null)[];
}

const plainKey: LockRecord = {
  progress: { state: 'settled' },
  sinceMs: 0,
  isLastWrite: false,
  isKept: false,
  isInBatch: false,
  isLasting: false,
  isExpired: false,
  isMiscounted: false,
  isLost: false,
  leftBehind: [],
};

/** A record for each key that is or was a lock. All other keys take no memory. */
export class LockRecords {
  readonly #all = new Map<string, LockRecord>();
  readonly #unsettled = new Map<string, LockRecord>();
  readonly #assertValid: (record: LockRecord) => void;

  /** `assertValid` is called before each change. */
  constructor(assertValid: (record: LockRecord) => void) {
    this.#assertValid = assertValid;
  }

  /** By key, in the order in which they became unsettled. */
  get unsettled(): ReadonlyMap<string, LockRecord> {
    return this.#unsettled;
  }

  get(key: string): LockRecord {
    return this.#all.get(key) ?? plainKey;
  }

  keysWhere(holds: (record: LockRecord) => boolean): readonly string[] {
    return [...this.#all].flatMap(([key, record]) => (holds(record) ? key : []));
  }

  forget(key: string): void {
    this.change(key, plainKey);
  }

  change(key: string, fields: Partial<LockRecord>): void {
    const record = { ...this.get(key), ...fields };
    this.#assertValid(record);
    const { progress, isLastWrite, isKept, isMiscounted, isLost, leftBehind } = record;
    const isSettled = progress.state === 'settled';
    if (isSettled) this.#unsettled.delete(key);
    else this.#unsettled.set(key, record);
    if (!isSettled || isLastWrite || isKept || isMiscounted || isLost || leftBehind.length > 0)
      this.#all.set(key, record);
    else this.#all.delete(key);
  }
}

/** When a lock is to be looked at, on the monotonic clock. */
export function dueMsOf({ progress }: LockRecord): number {
  if (progress.state === 'refused') return progress.retryMs;
  return progress.state === 'due' || progress.state === 'counting' ? 0 : Infinity;
}
