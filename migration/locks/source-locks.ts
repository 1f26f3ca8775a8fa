import { ruleAssert } from '../../src/kernel/assert.ts';
import { getKv } from '../../src/state/kv/kv.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import { decodeKv, type KvValue } from '../../src/state/values.ts';
import type { KvEntry } from '../consul/read/consul-reader.ts';
import { isLockDelay } from '../consul/write/consul-txn.ts';
import { opsToKeep, opsToRestore, type LockOps, type LockState } from './rules/lock-ops.ts';
import { pausedLocks, pausedLocksMax } from './rules/paused-locks.ts';
import { sameContent, type Content } from '../reverse/rules/reverse-action.ts';
import { DeletedLocks } from './deleted-locks.ts';
import { Keeper } from './keeper.ts';
import { dueMsOf, LockRecords, type Progress } from './lock-records.ts';
import { hasEnded, isAtSource, lockedBytesMax, locksBelow } from './held-locks.ts';
import { Trouble, type SourceContinuityOptions } from '../reverse/keys/source-continuity.ts';
import type { Write } from '../reverse/keys/source-writes.ts';

export interface SourceLocksOptions extends Pick<
  SourceContinuityOptions,
  'gateway' | 'rule' | 'consul' | 'store' | 'isOwn'
> {
  /** Resolves once no gateway reads the rule's keys at Consul any more, or the time limit for slow gateways has passed. */
  readonly untilApplied: () => Promise<unknown>;
  /** Called when there is something to do. */
  readonly wake: () => void;
}

/**
 * - `keep`: the keeper holds the kept locks;
 * - `prepare`: the same, and `LockIndex` is counted up until one transaction for each key is left. That holds for as many locks as
 *   fit into a write pause. The others have the goal `restore` already;
 * - `restore`: Consul has each lock as the gateways have it.
 */
type Goal = 'keep' | 'prepare' | 'restore';

/** A violation is a defect of this program. It fails the round of reverse replication before anything is sent to Consul. */
const assertRule = ruleAssert('locks at Consul', {
  1: 'Until a rollback restores the locks, each write of a kept lock leaves it with the keeper.',
  2: "Only a rollback gives a lock to a client's session, and only to the one that holds it at the gateways.",
  3: 'After a cutover, the keeper takes a lock from its holder only once no gateway reads it at Consul.',
  4: 'A rollback frees a held lock only if the operator accepts losing locks.',
  5: 'A lock is postponed only before a rollback, and counted up only while one is prepared.',
});

/** How often the keeper retries a lock during its lock-delay. A contender at Consul waits for the end of the same delay. */
const delayRetryMs = 250;
const retryMs = 5000;
/** A higher `LockIndex` would take more than 3,500 transactions. */
const lockIndexMax = 100_000;
/** Bounds the memory for a key that is written all the time while the keeper cannot take it. */
const contentsMax = 8;
const noKeeper =
  'Consul does not create a session for the migration token: give it session_prefix "" { policy = "write" }';
const free: LockState = { session: '', lockIndex: 0 };
const empty: Content = { value: new Uint8Array(), flags: 0n };

/**
 * The locks of one rule at Consul, from a cutover until a rollback. It says what is to be written, and `RuleReverseReplication` writes it
 * like any change of a key, so a transaction whose response is lost is resolved in the same way.
 *
 *                     gateways    Consul
 *     local-reads     H           H
 *     cutover         H           keeper    a contender that still waits at Consul cannot take the lock
 *     a failover      deleted, B  keeper    a kept key is not deleted at Consul
 *     rollback        B           B         with the gateways' LockIndex
 *
 * A key that is first locked after the cutover gets the keeper with the write that replicates it. If a client deletes such a key,
 * it stays at Consul for two minutes, since there may be no end of such keys.
 *
 * Nothing of this is stored. After a restart the kept locks are those that are held at the gateways, and those that a sweep finds at
 * Consul.
 */
export class SourceLocks {
  readonly #options: SourceLocksOptions;
  readonly #keeper: Keeper;
  readonly #deleted: DeletedLocks;
  #goal: Goal = 'keep';
  /** In `prepare`: the kept locks that wait for the write pause. */
  #paused = new Set<string>();
  /** The operator accepts that this rollback loses locks. */
  #mayLose = false;
  readonly #locks = new LockRecords(({ progress: { state }, isLost }) => {
    assertRule(4, !isLost || this.#mayLose);
    assertRule(5, state !== 'postponed' || this.#goal === 'keep');
    assertRule(5, state !== 'counting' || this.#goal === 'prepare');
  });
  #applied: 'unasked' | 'asked' | 'yes' = 'unasked';

  constructor(options: SourceLocksOptions) {
    this.#options = options;
    this.#keeper = new Keeper(options.consul);
    this.#deleted = new DeletedLocks(options.gateway.clock.monoMs);
    for (const { key, session } of this.#locksAtGateways()) {
      this.#locks.change(key, { isKept: true, isLasting: true, progress: { state: 'due' } });
      this.#note(key, this.#here(key) ?? null, session);
    }
  }

  /** Whether only its lock has changed a key at Consul. That is no write that bypasses the gateways, whatever its index. */
  explains(key: string, there: Content | null): boolean {
    const isThere = (left: Content | null): boolean =>
      left === null || there === null ? left === there : sameContent(left, there);
    return this.#locks.get(key).leftBehind.some(isThere);
  }

  /** Whether the key must not be deleted at Consul, which would open its lock at Consul. */
  keeps(key: string): boolean {
    return this.#locks.get(key).isKept;
  }

  /** Whether the keeper is about to take a lock. Until then a contender at Consul may get it. */
  awaitsKeeper(key: string): boolean {
    const { isKept, progress } = this.#locks.get(key);
    return (
      isKept && (progress.state === 'refused' ? isLockDelay(progress.why) : progress.state !== 'settled')
    );
  }

  /** Whether all locks are at their goal, or Consul has refused that. */
  get isSettled(): boolean {
    return this.isSettledUpTo(Infinity);
  }

  /** As `isSettled`, but locks that have changed after this time may still wait. */
  isSettledUpTo(monoMs: number): boolean {
    for (const { progress, sinceMs } of this.#locks.unsettled.values())
      if (progress.state !== 'refused' && sinceMs <= monoMs) return false;
    return true;
  }

  /** Whether Consul has refused a holder whose session it has ended, which the gateways learn a moment later. */
  get hasEndedHolder(): boolean {
    return this.#refusals().some(({ why }) => why.includes('invalid session'));
  }

  /** Whether the gateways have yet to release a lock whose session has ended. */
  get awaitsRelease(): boolean {
    return this.#locksAtGateways().some(({ session }) => hasEnded(this.#options.gateway.view, session));
  }

  get isRollingBack(): boolean {
    return this.#goal !== 'keep';
  }

  get areWritesPaused(): boolean {
    return this.#goal === 'restore';
  }

  /** When `take` has keys next, in monotonic milliseconds. */
  get nextMs(): number {
    let nextMs = this.isRollingBack ? Infinity : this.#deleted.nextMs;
    for (const lock of this.#locks.unsettled.values()) nextMs = Math.min(nextMs, dueMsOf(lock));
    return nextMs;
  }

  /** For `migrate status`. */
  get status(): object {
    const [refusal] = this.#refusals();
    const problem = refusal && `the lock ${JSON.stringify(refusal.key)}: ${refusal.why}`;
    return { kept: this.#keptKeys().length, waiting: this.#locks.unsettled.size, problem: problem ?? null };
  }

  /** To be called with each key that was read at Consul. */
  saw(key: string, there: KvEntry | undefined): void {
    const { session, lockIndex } = there ?? free;
    const here = this.#here(key);
    if (session !== '' || (there !== undefined && here?.session)) this.#locks.change(key, { isKept: true });
    if (here === undefined) this.#noteDeleted(key);
    const { isKept, isInBatch, progress } = this.#locks.get(key);
    if (!isKept) {
      if (lockIndex !== (here ?? free).lockIndex) this.#locks.change(key, { isMiscounted: true });
    } else if (
      session !== this.#keeper.id &&
      progress.state === 'settled' &&
      !(isInBatch && session === '')
    ) {
      this.#lookAgain(key);
      this.#options.wake();
    }
  }

  /**
   * To be called with each key that no client has written at Consul. An earlier leader may have left it with the keeper, whose end
   * gives it a new index.
   */
  sawExpected(key: string, there: Content): void {
    if (this.keeps(key)) this.#note(key, there, '');
  }

  /** To be called with each key that is about to be replicated. A plain write resets its `LockIndex` at Consul. */
  changed(key: string, here: LockState | undefined): void {
    const { session, lockIndex } = here ?? free;
    // If Consul has refused the write that was to take the lock, this one must not count in its place.
    this.#locks.change(key, { isMiscounted: lockIndex > 0, isLastWrite: false });
    if (here === undefined) this.#noteDeleted(key);
    else {
      this.#deleted.remove(key);
      this.#locks.change(key, { isExpired: false });
    }
    const isLock = session !== '' || lockIndex > 0;
    if (isLock && !this.keeps(key)) this.#locks.change(key, { isKept: true, isInBatch: true });
    if (this.#goalOf(key) === 'restore') this.#lookAgain(key);
  }

  /** To be called with each key that a commit has written. The end of a session changes a restored lock at Consul too. */
  committed(key: string): void {
    if (this.#goal !== 'prepare' || this.#goalOf(key) !== 'restore') return;
    const wasRestored = this.#isRestoredEarly(key);
    // A client of Consul could take a lock that is released now, so the keeper gets it back while the pause has room.
    const isFreed = (this.#here(key) ?? free).session === '' && this.#paused.size < pausedLocksMax;
    if (isFreed) this.#paused.add(key);
    if (isFreed || wasRestored) this.#lookAgain(key);
  }

  /** To be called with the keys of a finished batch. It may have written a new lock without the keeper, or not at all. */
  copied(keys: readonly string[]): void {
    for (const key of keys) if (this.#locks.get(key).isInBatch) this.#lookAgain(key);
  }

  /** Adapts the write of a value so that it leaves a kept lock with the keeper, and does not reset its `LockIndex`. */
  keeping(write: Write): Write {
    const { key, content } = write;
    const keeper = this.#keeper.id;
    const { isKept, progress } = this.#locks.get(key);
    if (!isKept || content === null) return write;
    this.#note(key, content, '');
    // The count of a lock that changes hands often would otherwise begin again each time, and never end.
    const isTaken = progress.state === 'settled' || progress.state === 'counting';
    const isHeld = keeper !== undefined && this.#goalOf(key) !== 'restore' && isTaken;
    return isHeld && content.value.length <= lockedBytesMax
      ? { ...write, ops: [{ verb: 'lock', session: keeper }] }
      : write;
  }

  /** The keys to look at now. */
  async take(countMax: number): Promise<readonly string[]> {
    const { gateway } = this.#options;
    const nowMs = gateway.clock.monoMs();
    if (this.nextMs > nowMs) return [];
    for (const key of this.isRollingBack ? [] : this.#deleted.takeExpired()) {
      this.#locks.change(key, { isExpired: true });
      this.#lookAgain(key);
    }
    if (this.#applied === 'unasked') this.#askApplied();
    if ((await this.#keeper.find()) === undefined && this.isRollingBack)
      gateway.log.warn({ why: noKeeper }, 'LockIndex cannot be restored at Consul');
    const keys: string[] = [];
    for (const [key, lock] of this.#locks.unsettled)
      if (dueMsOf(lock) <= nowMs && keys.push(key) === countMax) break;
    return keys;
  }

  /** The next write of a key that `take` returned. It keeps the value that Consul has. Undefined: none is needed, or possible. */
  writeOf(key: string, there: KvEntry | null): Write | undefined {
    const holder = (there ?? free).session;
    // A holder that still reads at Consul would see the keeper's id, and give up its lock.
    if (this.#goal === 'keep' && this.#applied !== 'yes' && holder !== '' && holder !== this.#keeper.id)
      return this.#become(key, { state: 'postponed' });
    const here = this.#here(key);
    const index = there?.modifyIndex ?? 0;
    const isContested = this.#options.store.isContested(key);
    const { isLasting, isExpired } = this.#locks.get(key);
    const isRestoring = this.#goalOf(key) === 'restore';
    const mayGo = isRestoring || isExpired || (there === null && !isLasting);
    if (mayGo && here === undefined && (there === null || !isContested)) {
      if (there === null) return this.#settleDeleted(key);
      this.#locks.change(key, { isLastWrite: true });
      this.#note(key, null, '');
      return { key, content: null, index };
    }
    const next = this.#opsOf(key, there ?? free, this.#wanted(key, here, there ?? free, isContested));
    if (next === undefined) return this.refused(key, noKeeper);
    if (next.ops.length === 0) {
      if (there !== null && !isContested && this.#locks.get(key).isKept) this.#note(key, there, '');
      return this.#settle(key);
    }
    const content = there ?? here ?? empty;
    if (content.value.length > lockedBytesMax)
      return this.refused(key, 'its value is too long for a transaction: shorten it, or delete the key');
    this.#locks.change(key, next.isLast ? { isLastWrite: true } : { isLastWrite: false, isKept: true });
    this.#assertWrite(key, next, holder, (here ?? free).session);
    if (!isContested) this.#note(key, content, isRestoring ? (here?.session ?? '') : '');
    return { key, content, index, ops: next.ops };
  }

  /** To be called when Consul has made writes. */
  written(writes: readonly Write[]): void {
    for (const { key, content, ops } of writes) {
      const last = ops?.at(-1);
      const isWithKeeper = last?.verb === 'lock' && last.session === this.#keeper.id;
      const isPreparing = this.#goalOf(key) === 'prepare';
      const { isKept, isLastWrite, progress } = this.#locks.get(key);
      if (isWithKeeper && this.explains(key, content)) this.#locks.change(key, { leftBehind: [content] });
      else if (isPreparing && !isKept) this.#locks.change(key, { leftBehind: [] });
      if (isWithKeeper) this.#locks.change(key, { isInBatch: false });
      if (isLastWrite && content === null) this.#settleDeleted(key);
      else if (isLastWrite) this.#settle(key);
      else if (isWithKeeper && isPreparing && progress.state !== 'settled')
        this.#become(key, { state: 'counting' });
      else if (progress.state === 'counting') this.#lookAgain(key);
    }
  }

  /** To be called when a write of `writeOf` or `keeping` cannot be made. */
  refused(key: string, why: string): undefined {
    const { isLost, progress } = this.#locks.get(key);
    const { gateway } = this.#options;
    const keeper = this.#keeper.id;
    if (keeper !== undefined && why.includes('invalid session') && why.includes(keeper)) {
      this.#keeper.forget();
      for (const each of [key, ...this.#keptKeys()]) this.#lookAgain(each);
    } else if (this.#mayLose && !isLost) {
      this.#locks.change(key, { isLost: true });
      this.#lookAgain(key);
    } else {
      if ((progress.state !== 'refused' || progress.why !== why) && !isLockDelay(why))
        gateway.log.warn({ key, why }, 'cannot change a lock at Consul');
      const waitMs = isLockDelay(why) ? delayRetryMs : retryMs;
      this.#become(key, { state: 'refused', why, retryMs: gateway.clock.monoMs() + waitMs });
    }
  }

  /** In place of `writeOf`, for a key that must not or cannot be written at Consul. */
  leaveOut(key: string): void {
    this.#locks.change(key, { isKept: false, isMiscounted: false });
    if (this.#goal === 'restore' && (this.#here(key) ?? free).session !== '')
      this.refused(key, 'the key cannot be replicated to Consul');
    else this.#settle(key);
  }

  /** Begins the part of a rollback that needs no write pause. */
  prepare(): void {
    const kept = this.#keptKeys().map((key) => {
      const here = this.#here(key);
      const { session, lockIndex } = here ?? free;
      return { key, lockIndex, isFree: session === '', valueBytes: here?.value.length ?? 0 };
    });
    this.#paused = new Set(pausedLocks(kept));
    // The keeper takes the kept locks without waiting for other gateways from now on, also after an abort.
    this.#applied = 'yes';
    this.#aim('prepare', this.#differingKeys());
  }

  /**
   * Begins to give each lock back to its holder. `mayLose`: locks that Consul does not accept are freed.
   * @throws Trouble naming a lock whose session Consul does not have
   */
  restore(mayLose: boolean): void {
    const held = this.#locksAtGateways().filter(({ key }) => !this.#isRestoredEarly(key));
    const unknown = held.filter(({ session }) => !isAtSource(this.#options.gateway.view, session));
    const [first] = unknown;
    if (first !== undefined && !mayLose)
      throw notTaken(first.key, `Consul does not know session ${first.session}`);
    const differing = this.#differingKeys().filter((key) => !this.#isRestoredEarly(key));
    this.#aim('restore', [...differing, ...held.map(({ key }) => key)]);
    this.#applied = 'yes';
    this.#mayLose = mayLose;
    for (const { key } of unknown) this.#locks.change(key, { isLost: true });
  }

  /** @throws Trouble naming a lock that `restore` must not leave as it is at Consul */
  assertRestored(): void {
    if (this.#goal !== 'restore') throw new Trouble('the rollback was aborted');
    for (const { key, why } of this.#refusals()) {
      // If a lock is free on both sides, a failure loses only its LockIndex. A lock is free at Consul during a lock-delay.
      const isHeld =
        (this.#here(key) ?? free).session !== '' || (this.#locks.get(key).isKept && !isLockDelay(why));
      if (isHeld && !this.#mayLose) throw notTaken(key, why);
      this.#options.gateway.log.warn({ key, why }, 'a lock is not the same at Consul after the rollback');
    }
  }

  /** Aborts a rollback. The keeper takes back the locks that were already restored at Consul. */
  keep(): void {
    if (this.#goal === 'restore')
      for (const { key } of this.#locksAtGateways()) this.#locks.change(key, { isKept: true });
    this.#aim(
      'keep',
      this.#keptKeys().filter((key) => this.#goalOf(key) === 'restore' || this.#locks.unsettled.has(key)),
    );
  }

  /** Only the locks of `keys` may differ from the new goal. */
  #aim(goal: Goal, keys: readonly string[]): void {
    for (const key of this.#locks.keysWhere(({ progress, isLost }) => isLost || progress.state !== 'settled'))
      this.#locks.change(key, { progress: { state: 'settled' }, isLastWrite: false, isLost: false });
    [this.#goal, this.#mayLose] = [goal, false];
    for (const key of keys) this.#lookAgain(key);
    this.#options.wake();
  }

  #goalOf(key: string): Goal {
    return this.#goal === 'prepare' && this.keeps(key) && !this.#paused.has(key) ? 'restore' : this.#goal;
  }

  /** Whether Consul has the lock as it is at the gateways, though the write pause has not begun. */
  #isRestoredEarly(key: string): boolean {
    return this.#goal === 'prepare' && this.#goalOf(key) === 'restore' && !this.#locks.unsettled.has(key);
  }

  /** What Consul is to have after a rollback. */
  #wanted(key: string, here: LockState | undefined, there: LockState, isContested: boolean): LockState {
    const { session, lockIndex } = here ?? free;
    const isCounted = lockIndex <= lockIndexMax && (session !== '' || !isContested);
    const holder = this.#locks.get(key).isLost ? '' : session;
    if (lockIndex > lockIndexMax && this.#goalOf(key) === 'restore')
      this.#options.gateway.log.warn({ key, lockIndex }, 'LockIndex is too high to be restored at Consul');
    const isNew = holder !== '' && holder !== there.session;
    return { session: holder, lockIndex: isCounted ? lockIndex : there.lockIndex + Number(isNew) };
  }

  /** Undefined if the operations need the keeper's session, and there is none. */
  #opsOf(key: string, there: LockState, wanted: LockState): LockOps | undefined {
    const keeper = this.#keeper.id;
    const restoring = opsToRestore(there, wanted, keeper);
    if (this.#goalOf(key) === 'restore' || (this.#goal === 'prepare' && !restoring.isLast)) return restoring;
    if (this.#locks.get(key).isKept)
      return keeper === undefined ? undefined : { ops: opsToKeep(there.session, keeper), isLast: true };
    // A free lock that gets its final state now needs no work during the write pause.
    const isFree = this.#goal === 'prepare' && wanted.session === '' && there.session === '';
    return isFree ? restoring : { ops: [], isLast: true };
  }

  /** Begins with the first key, whoever holds it, so that later keys wait less. */
  #askApplied(): void {
    const { untilApplied, wake } = this.#options;
    this.#applied = 'asked';
    void untilApplied().then(() => {
      this.#applied = 'yes';
      for (const [key, { progress }] of this.#locks.unsettled)
        if (progress.state === 'postponed') this.#lookAgain(key);
      return wake();
    });
  }

  /** `there`, `here`: who holds the lock at Consul, and at the gateways. */
  #assertWrite(key: string, { ops }: LockOps, there: string, here: string): void {
    const keeper = this.#keeper.id;
    const { isKept, isLost } = this.#locks.get(key);
    const last = ops.findLast((op) => op.verb !== 'set');
    const next = last === undefined ? there : last.verb === 'lock' ? last.session : '';
    const isRestoring = this.#goalOf(key) === 'restore';
    assertRule(1, isRestoring || !isKept || next === keeper);
    assertRule(2, next === '' || next === keeper || (isRestoring && next === here));
    assertRule(3, this.#goal !== 'keep' || this.#applied === 'yes' || there === '');
    assertRule(4, !isRestoring || next !== '' || here === '' || isLost);
  }

  #become(key: string, progress: Progress): undefined {
    const sinceMs = this.#locks.unsettled.get(key)?.sinceMs ?? this.#options.gateway.clock.monoMs();
    this.#locks.change(key, { progress, sinceMs, isLastWrite: false, isInBatch: false });
  }

  #lookAgain(key: string): void {
    this.#become(key, { state: 'due' });
  }

  #settle(key: string): undefined {
    // A later change of the key calls `changed`.
    if (this.#goal === 'prepare' && (this.#here(key) ?? free).session === '')
      this.#locks.change(key, { isMiscounted: false });
    this.#become(key, { state: 'settled' });
  }

  /** Neither side has the key. If a rollback is aborted, the keeper takes a lasting lock again. */
  #settleDeleted(key: string): undefined {
    if (this.#locks.get(key).isLasting) return this.#settle(key);
    this.#deleted.remove(key);
    this.#locks.forget(key);
  }

  #noteDeleted(key: string): void {
    const { isKept, isLasting } = this.#locks.get(key);
    if (isKept && !isLasting) this.#deleted.add(key);
  }

  #keptKeys(): readonly string[] {
    return this.#locks.keysWhere(({ isKept }) => isKept);
  }

  /** The keys whose holder or `LockIndex` may differ at Consul. */
  #differingKeys(): readonly string[] {
    return this.#locks.keysWhere(({ isKept, isMiscounted }) => isKept || isMiscounted);
  }

  #refusals(): readonly { readonly key: string; readonly why: string }[] {
    return [...this.#locks.unsettled].flatMap(([key, { progress }]) =>
      progress.state === 'refused' ? { key, why: progress.why } : [],
    );
  }

  /** `session`: who may hold the key at Consul, if its end may delete the key. */
  #note(key: string, content: Content | null, session: string): void {
    const row = session === '' ? undefined : getSession(this.#options.gateway.view, session);
    const deletes = row !== undefined && sessionValue(row).behavior === 'delete';
    const added = [content, ...(deletes ? [null] : [])].filter((each) => !this.explains(key, each));
    const leftBehind = [...this.#locks.get(key).leftBehind, ...added].slice(-contentsMax);
    this.#locks.change(key, { leftBehind });
  }

  #here(key: string): KvValue | undefined {
    const value = getKv(this.#options.gateway.view, key)?.value;
    return value ? decodeKv(value) : undefined;
  }

  #locksAtGateways(): ReturnType<typeof locksBelow> {
    const { gateway, rule, isOwn } = this.#options;
    return locksBelow(gateway.view, rule.prefix).filter(({ key }) => isOwn(key));
  }
}

function notTaken(key: string, why: string): Trouble {
  return new Trouble(`the lock ${JSON.stringify(key)} cannot be taken at Consul: ${why}`);
}
