import { backoffMs } from '../../../src/kernel/backoff.ts';
import { errorText } from '../../../src/kernel/error-text.ts';
import { getKv, kvEntry } from '../../../src/state/kv/kv.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { PhaseRule } from '../../../src/state/migration/phases.ts';
import { decodeKv } from '../../../src/state/values.ts';
import type { Zones } from '../../../src/state/zones/zones.ts';
import type { KvEntry } from '../../consul/read/consul-reader.ts';
import type { IndexCheck } from '../../consul/write/consul-txn.ts';
import { countUncopied, type UncopiedKeys } from '../../consul/rules/uncopied-keys.ts';
import type { ContestReason } from '../rules/reverse-action.ts';
import { dropContested, keepWritten, type Change } from './reverse-store.ts';
import { CreationOrder } from './creation-order.ts';
import { KeyQueue, type TakenKeys } from './key-queue.ts';
import { contentOf, KeyDecisions } from './key-decisions.ts';
import { SourceLocks, type SourceLocksOptions } from '../../locks/source-locks.ts';
import { sweepKeys, type SweepResult } from './sweep-keys.ts';
import { SourceContinuity, Trouble, type SourceContinuityOptions } from './source-continuity.ts';
import { transactionsOf, txnValueBytesMax, type Write } from './source-writes.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Task } from '../../../src/kernel/task.ts';
import type { Consul } from '../../consul/consul.ts';
import { ReplicatedMark, type Span } from './replicated-mark.ts';
import { firstProblem, unknownCause, type Cause } from '../../ports/problem.ts';
import { BatchWriter, type BatchWriterOptions } from './batch-writer.ts';

/** A batch fits into about one transaction. */
const keysPerBatch = 60;
/** A batch costs two flushes and a transaction, however few keys it has. So batches that are not full begin this far apart. */
const gatherMs = 200;
/** The locks of a rollback are handed over by parallel transactions. */
const locksPerBatch = 1024;
const backoff = { firstMs: 200, ceilingMs: 5000 };
/** How often Consul is searched for writes that bypass the gateways. A large tree is searched less often, at this rate. */
const [sweepEveryMs, sweepBytesPerSecond] = [30_000, 300_000];

export interface RuleReverseOptions
  extends SourceContinuityOptions, Pick<SourceLocksOptions, 'untilApplied'> {
  /** Reverse replication restarts whenever the zones of the rule change. */
  readonly zones: Zones;
  readonly keysMax: number;
  readonly onContested: (why: ContestReason) => void;
  readonly count: BatchWriterOptions['count'];
}

/** How far reverse replication is. */
export interface KeyReverseState {
  readonly pending: number;
  /** Infinity: not known. */
  readonly lagMs: number;
  /** How many keys are contested. */
  readonly quarantined: number;
  /** Too many keys waited: there is no rollback until everything was compared. */
  readonly lost: boolean;
  readonly problem: string | undefined;
  readonly cause?: Cause | undefined;
  /** Keys that only Consul has, as the last sweep found them. */
  readonly uncopied: UncopiedKeys;
  /** Keys that only the gateways have, because Consul refuses their names. */
  readonly leftOut: UncopiedKeys;
}

/**
 * Replicates the keys of one rule to Consul. Commits tell which keys have changed. After a start, or if the queue of changed keys
 * overflows, a sweep compares all keys of both sides instead.
 */
export class RuleReverseReplication {
  readonly #options: RuleReverseOptions;
  readonly #continuity: SourceContinuity;
  readonly #decisions: KeyDecisions;
  readonly #queue: KeyQueue;
  readonly #order: CreationOrder;
  readonly #mark: ReplicatedMark;
  readonly locks: SourceLocks;
  readonly #writer: BatchWriter;
  readonly #abort = new AbortController();
  #wake = (): void => {};
  /** A sweep has put every key that differs into the queue. */
  #swept = false;
  /** When Consul is next searched for direct writes. */
  #sweepDueMs = -Infinity;
  #sweepRestMs = sweepEveryMs;
  /** Consul's index of the prefix before the last such search. */
  #seenIndex = -1;
  /** The sweep that runs beside the queue, and why the last one has failed. */
  #sweeping: Promise<void> | undefined;
  #sweepProblem: string | undefined;
  /** How often Consul was found restored. A sweep that began before that proves nothing. */
  #restores = 0;
  /** The queue has overflowed. A rollback is impossible until a sweep has found the keys that did not fit. */
  #lost = false;
  #overflowed = false;
  #problem: string | undefined;
  /** Keys that are left out, because Consul takes no request that names them. */
  readonly #unnameable = new Set<string>();
  #uncopied = countUncopied([]);
  /** Consul has everything that was written or deleted at the gateways up to this index. */
  replicatedThrough = 0;
  /** What had been written at the gateways at one time. While clients write the queue may never be empty, but it gets past that time. */
  #written: { readonly atMs: number; readonly index: number; readonly spans: readonly Span[] } | undefined;
  readonly #task: Task;
  #failures = 0;
  #warnAgainMs = -Infinity;
  /** Until when changed keys wait for others to share their batch. */
  #gatherUntilMs = -Infinity;
  #hurryUntilMs = -Infinity;
  #forStep: Consul | undefined;

  constructor(options: RuleReverseOptions) {
    this.#options = options;
    this.#task = new Task(options.gateway.clock, {
      round: () => this.#tryRound(),
      retryMs: backoff.ceilingMs,
    });
    this.#continuity = new SourceContinuity({
      ...options,
      onRestored: (why) => {
        this.#swept = false;
        this.#restores += 1;
        options.onRestored(why);
      },
    });
    this.#mark = new ReplicatedMark(options);
    this.#decisions = new KeyDecisions({
      ...options,
      continuity: this.#continuity,
      mark: this.#mark,
      signal: this.#abort.signal,
      isByLock: (key, there) => this.locks.explains(key, there),
    });
    this.#queue = new KeyQueue(options.gateway.clock.monoMs, options.keysMax);
    this.#order = new CreationOrder(options.gateway.view, options.keysMax, (folder) =>
      this.#warnOfLostOrder(folder),
    );
    this.locks = new SourceLocks({ ...options, wake: () => this.#wake() });
    this.#writer = new BatchWriter({
      ...options,
      continuity: this.#continuity,
      decisions: this.#decisions,
      locks: this.locks,
      consulNow: () => this.#consul,
      onInDoubt: (key) => this.#touched(key),
      onUnnameable: (key) => this.#leaveOut(key),
    });
  }

  get rule(): PhaseRule {
    return this.#options.rule;
  }

  start(): void {
    this.#task.start();
  }

  async stop(): Promise<void> {
    this.#abort.abort();
    this.#wake();
    await this.#task.stop();
    await this.#sweeping;
  }

  /** Ends the backoff after a failed round, for a client that waits. */
  retryNow(): void {
    this.#task.wake();
  }

  /** For the next moment no key waits for others, because a step waits for the queue. */
  hurry(): void {
    const wasGathering = this.#gatherMs > 0;
    this.#hurryUntilMs = this.#options.gateway.clock.monoMs() + gatherMs;
    if (wasGathering) this.#wake();
  }

  /** How long the queued keys still wait for others. */
  get #gatherMs(): number {
    const nowMs = this.#options.gateway.clock.monoMs();
    const isUrgent = this.#queue.queued >= keysPerBatch || this.#isAwaited;
    return isUrgent ? 0 : Math.max(0, this.#gatherUntilMs - nowMs);
  }

  get #isAwaited(): boolean {
    return this.#options.gateway.clock.monoMs() < this.#hurryUntilMs || this.locks.isRollingBack;
  }

  get isBehind(): boolean {
    return this.#order.isBehind;
  }

  /** To be called with each key of the rule that a commit has written. */
  committed(key: string): void {
    const born = this.#order.bornByLastWrite(key);
    if (born !== undefined && !this.#swept) this.#order.noteEarly(key);
    if (this.#queue.has(key) && this.#order.bornOf(key) === undefined) this.#queue.noteDeleted(key);
    this.locks.committed(key);
    this.#touched(key, born);
  }

  /** The key may differ from Consul. `born`: see `KeyQueue.add`. */
  #touched(key: string, born?: number): void {
    if (this.#queue.add(key, born)) {
      // A client of Consul could take a lock that the keeper does not hold yet.
      if (this.#gatherMs > 0 && this.#options.gateway.view.get(Kind.kv, key)?.ix)
        this.#gatherUntilMs = -Infinity;
      if (this.#queue.queued === 1 || this.#gatherMs === 0) this.#wake();
      return;
    }
    if (!this.#lost) {
      this.#options.gateway.log.error(
        { prefix: this.rule.prefix, keys: this.#queue.size },
        'too many keys wait for reverse replication: a rollback is not possible until Consul responds again',
      );
    }
    this.#lost = true;
    this.#overflowed = true;
    this.#swept = false;
  }

  /** Whether nothing is left to be copied, and all locks are where they belong, as far as is known. */
  get drained(): boolean {
    return this.hasCopiedUpTo(Number.MAX_VALUE);
  }

  /** As `drained`, but keys that have changed after this time may still wait. */
  hasCopiedUpTo(monoMs: number): boolean {
    return (
      this.#swept &&
      this.#queue.oldestMs > monoMs &&
      this.#writer.oversized.size === 0 &&
      this.locks.isSettledUpTo(monoMs)
    );
  }

  get lagMs(): number {
    if (!this.#swept) return Infinity;
    const since = this.#queue.oldestMs;
    return since === Infinity ? 0 : this.#options.gateway.clock.monoMs() - since;
  }

  get state(): Omit<KeyReverseState, 'quarantined'> {
    return {
      pending: this.#queue.size,
      lagMs: this.lagMs,
      lost: this.#lost,
      ...firstProblem(
        [this.#problem ?? this.#sweepProblem, unknownCause],
        [
          this.#oversizedProblem,
          {
            kind: 'refused',
            names: [...this.#writer.oversized].slice(0, 5),
            count: this.#writer.oversized.size,
          },
        ],
      ),
      uncopied: this.#uncopied,
      leftOut: countUncopied(
        [...this.#unnameable]
          .filter((key) => this.#options.gateway.view.get(Kind.kv, key)?.value)
          .map((key) => ({ key, why: 'unnameable' })),
      ),
    };
  }

  get #oversizedProblem(): string | undefined {
    if (this.#writer.oversized.size === 0) return undefined;
    const names = [...this.#writer.oversized].slice(0, 5).map((key) => JSON.stringify(key));
    return (
      `Consul refuses the value of ${names.join(', ')}${this.#writer.oversized.size > 5 ? ' and more keys' : ''} as too large. ` +
      'Write a smaller value, or raise limits.kv_max_value_size at Consul and write the key again'
    );
  }

  /** For `migrate status`. */
  get status(): object {
    const { store, rule } = this.#options;
    const lagMs = this.lagMs;
    return {
      prefix: rule.prefix,
      pending: this.#queue.size,
      lagMs: lagMs === Infinity ? null : Math.round(lagMs),
      swept: this.#swept,
      quarantined: store.contestedCount(rule.prefix),
      unnameable: this.#unnameable.size,
      locks: this.locks.status,
      rollback: this.#lost ? 'disabled: too many keys wait for reverse replication' : 'possible',
      problem: this.#problem ?? this.#sweepProblem ?? this.#oversizedProblem ?? null,
    };
  }

  /** Compares all keys of both sides. Keys that differ are copied, or are contested. */
  async sweep(): Promise<SweepResult> {
    const { signal } = this.#abort;
    await this.#continuity.assertUnbroken();
    const [{ baseline }, restores] = [this.#continuity, this.#restores];
    this.#overflowed = false;
    const [missing, deleted]: [string[], string[]] = [[], []];
    const result = await sweepKeys({
      ...this.#options,
      decisions: this.#decisions,
      baseline,
      signal,
      isInherited: (index) => this.#continuity.isInherited(index),
      isQueued: (key) => this.#queue.has(key),
      onDiffering: (key, isMissing) => {
        if (isMissing) missing.push(key);
        else if (this.#order.bornOf(key) === undefined) deleted.push(key);
        else this.#touched(key);
      },
      locks: this.locks,
    }).finally(() => {
      for (const { key, born } of this.#order.afterSweep(missing)) this.#touched(key, born);
      for (const key of deleted) this.#touched(key);
    });
    if (restores !== this.#restores) throw new Trouble('Consul was restored during the comparison');
    this.#uncopied = result.uncopied;
    this.#sweepRestMs = Math.max(sweepEveryMs, (1000 * result.bytes) / sweepBytesPerSecond);
    this.#sweepDueMs = this.#options.gateway.clock.monoMs() + this.#sweepRestMs;
    // The sweep has queued keys that were written before that time.
    this.#written = undefined;
    // What did not fit into the queue is found by the next sweep.
    this.#swept = !this.#overflowed;
    this.#lost = this.#overflowed;
    return result;
  }

  /** @throws Trouble where Consul has lost something that was written to it */
  assertUnbroken(): Promise<void> {
    return this.#continuity.assertUnbroken();
  }

  /** An operator decides that a contested key is overwritten at Consul. */
  async keepHere(key: string): Promise<void> {
    const { consul, store } = this.#options;
    const { index } = await consul.readText(key);
    await store.write(keepWritten(key, index), dropContested(key));
    this.#touched(key);
  }

  /** An operator decides that a contested key gets Consul's value, or is deleted if Consul lacks it. A locked key is refused. */
  async keepConsuls(key: string): Promise<void> {
    const { consul, store, gateway } = this.#options;
    const shown = JSON.stringify(key);
    if (!store.isContested(key)) throw new Error(`${shown} is not contested`);
    // Read first, so that a client's write during Consul's response fails the check below.
    const row = getKv(gateway.view, key);
    if (row !== undefined && kvEntry(row)?.session)
      throw new Error(
        `${shown} is locked here, and its value is its holder's: use -keep-here, or end that session first`,
      );
    const read = await consul.reader.get(key);
    if (read.kind === 'denied') throw new Error(`the migration token may not read ${shown}`);
    const { entry } = read;
    if (entry?.session) throw new Error(`${shown} is locked at Consul: end that session first`);
    const index = BigInt(row?.modifyIndex ?? 0);
    const outcome = await gateway.propose(
      entry === null
        ? { kind: 'kv-delete', key, cas: index }
        : { kind: 'kv-put', key, flags: entry.flags, value: entry.value, mode: { kind: 'cas', index } },
    );
    if (outcome.kind !== 'kv' || !outcome.applied)
      throw new Error(
        `${shown} was not written: ${outcome.kind === 'refused' ? outcome.message : 'it has just changed, or has another owner'}`,
      );
    await store.write(keepWritten(key, entry?.modifyIndex ?? 0), dropContested(key));
    this.#touched(key);
  }

  /** Resolves to how long to wait before the next round. */
  async #tryRound(): Promise<number> {
    const { gateway, rule } = this.#options;
    try {
      await this.#round();
      this.#problem = undefined;
      this.#failures = 0;
      return 0;
    } catch (error) {
      const why = errorText(error);
      if (this.#abort.signal.aborted) return 0;
      if (this.#problem === undefined)
        gateway.log.warn({ prefix: rule.prefix, why }, 'reverse replication waits');
      this.#problem = why;
      return backoffMs(this.#failures++, backoff);
    }
  }

  /** Copies one batch of keys, or waits for the next ones. */
  async #round(): Promise<void> {
    await this.#mark.load();
    const termCheck = await this.#continuity.termCheck();
    await this.#writer.resolveInDoubt();
    await this.#moveLocks(termCheck);
    const isDue = !this.locks.isRollingBack && this.#options.gateway.clock.monoMs() >= this.#sweepDueMs;
    if (this.#queue.isHalfEmpty && this.locks.isSettled && (!this.#swept || isDue))
      this.#sweeping ??= this.#sweepBeside();
    await this.#noteProgress();
    if (this.#queue.queued === 0 || this.#gatherMs > 0) {
      if (this.drained) await this.#continuity.caughtUp();
      await this.#idle();
      return;
    }
    await this.#copySome(termCheck);
  }

  async #noteProgress(): Promise<void> {
    const { clock, view } = this.#options.gateway;
    if (this.#written === undefined || this.drained)
      this.#written = { atMs: clock.monoMs(), index: view.highestIndex(), spans: this.#mark.unsaved };
    const { atMs, index, spans } = this.#written;
    if (!this.hasCopiedUpTo(atMs)) return;
    this.#written = undefined;
    this.replicatedThrough = index;
    if (!this.locks.isRollingBack) await this.#mark.saveIfDue(spans);
  }

  /** A sweep may take minutes, and neither clients' writes nor the keeper wait for it. */
  async #sweepBeside(): Promise<void> {
    const { consul, rule, gateway } = this.#options;
    try {
      // The index of the prefix shows whether anything was written, and costs less than a sweep.
      const answer = this.#swept ? await consul.reader.keys(rule.prefix, '/') : undefined;
      const index = answer?.kind === 'keys' ? answer.meta.index : null;
      if (index === this.#seenIndex) this.#sweepDueMs = gateway.clock.monoMs() + this.#sweepRestMs;
      else await this.sweep();
      this.#seenIndex = index ?? -1;
      this.#sweepProblem = undefined;
    } catch (error) {
      const waitMs = this.#sweepProblem === undefined ? backoff.firstMs : backoff.ceilingMs;
      this.#sweepProblem = errorText(error);
      await gateway.clock.sleep(waitMs, this.#abort.signal);
    }
    this.#sweeping = undefined;
    this.#wake();
  }

  /** Brings some locks at Consul nearer to their goal. */
  async #moveLocks(termCheck: IndexCheck): Promise<void> {
    const { store } = this.#options;
    const read = await this.#readAtConsul(await this.locks.take(locksPerBatch));
    const writes: Write[] = [];
    const changes: Change[] = [];
    for (const [key, there] of read) {
      const action = this.#decisions.of(key, there);
      if (this.#unnameable.has(key) || action.kind === 'uncopied') {
        this.locks.leaveOut(key);
        continue;
      }
      // After this write, Consul's value counts as replicated. So a write that bypassed the gateways must be recorded first.
      if (action.kind === 'contested' && !store.isContested(key)) {
        await this.#continuity.assertUnbroken();
        await store.write(this.#decisions.contested(key, action.why, there));
      }
      // The end of a session that held the lock at Consul has changed the key at Consul too.
      if (action.kind === 'same' && (store.written(key) ?? action.index) !== action.index)
        changes.push(keepWritten(key, action.index));
      const write = this.locks.writeOf(key, there);
      if (write !== undefined) writes.push(write);
    }
    await store.write(...changes);
    const [first, ...others] = transactionsOf(writes);
    // The first transaction writes the progress key, which the others check.
    if (first !== undefined && (await this.#writer.write(termCheck, first)) && others.length > 0)
      await this.#writer.writeAtOnce(termCheck, others);
  }

  /** The requests of a rollback get the budget first while writes are paused. */
  get #consul(): Consul {
    const { consul } = this.#options;
    return this.locks.areWritesPaused ? (this.#forStep ??= consul.with({ priority: 'step' })) : consul;
  }

  #idle(): Promise<void> {
    const { gateway } = this.#options;
    const waitMs = Math.min(
      this.#swept ? sweepEveryMs : backoff.firstMs,
      this.#queue.queued > 0 ? this.#gatherMs : Infinity,
      this.locks.nextMs - gateway.clock.monoMs(),
      Math.max(backoff.firstMs, this.#mark.dueMs - gateway.clock.monoMs()),
    );
    const idle = new AbortController();
    this.#wake = () => idle.abort();
    const stop = (): void => idle.abort();
    this.#abort.signal.addEventListener('abort', stop, { once: true });
    if (waitMs <= 0 || this.#abort.signal.aborted) idle.abort();
    return gateway.clock
      .sleep(Math.max(0, waitMs), idle.signal)
      .finally(() => this.#abort.signal.removeEventListener('abort', stop));
  }

  async #copySome(termCheck: IndexCheck): Promise<void> {
    const { view, clock } = this.#options.gateway;
    const startMs = clock.monoMs();
    const { choose, ranksOf } = this.#order.nextBatch(this.#queue.newKeys());
    const taken = this.#queue.take(
      { keys: keysPerBatch, bytes: txnValueBytesMax, choose },
      (key) => view.get(Kind.kv, key)?.value?.length ?? 0,
    );
    const hasLeftKeys = this.#queue.queued > 0;
    // Keys that did not fit into this batch go next, at once.
    this.#gatherUntilMs = hasLeftKeys ? -Infinity : startMs + gatherMs;
    try {
      const bornByKey = new Map<string, number>();
      const unranked = (await this.#writesOf(taken)).map((write) => {
        // A key that Consul lacks may have been queued for another reason, such as a transaction in doubt.
        const born =
          taken.born.get(write.key) ?? (write.index === 0 ? this.#order.bornOf(write.key) : undefined);
        const kept = this.locks.keeping(write);
        // A deletion at Consul would release the keeper's lock, unless the same transaction takes it again.
        const mayDelete = write.index === 0 || kept.ops !== undefined || !this.locks.keeps(write.key);
        if (born !== undefined && mayDelete) bornByKey.set(write.key, born);
        return kept;
      });
      const ranks = ranksOf(bornByKey);
      const writes = unranked.map((write) => {
        const born = ranks.get(write.key);
        return born === undefined ? write : { ...write, born };
      });
      const isDone = await this.#writer.writeAll(termCheck, writes);
      this.#order.noteBatch(clock.monoMs() - startMs, hasLeftKeys, this.#isAwaited);
      if (!isDone) return taken.failed();
      taken.done();
      this.locks.copied(taken.keys);
    } catch (error) {
      taken.failed();
      throw error;
    }
  }

  #warnOfLostOrder(folder: string): void {
    const { gateway, rule } = this.#options;
    if (gateway.clock.monoMs() < this.#warnAgainMs) return;
    this.#warnAgainMs = gateway.clock.monoMs() + 60_000;
    gateway.log.warn(
      { prefix: rule.prefix, folder },
      'keys are created in this folder faster than Consul takes them one by one: at Consul, some share their CreateIndex',
    );
  }

  /** What is to be written of these keys. A key that was not written since the authority moved is read at Consul first. */
  async #writesOf({ keys, born }: TakenKeys): Promise<readonly Write[]> {
    const { gateway, store, isOwn } = this.#options;
    const writes: Write[] = [];
    const changes: Change[] = [];
    const unwritten: string[] = [];
    for (const key of keys) {
      this.#writer.oversized.delete(key);
      if (!isOwn(key) || this.#unnameable.has(key)) continue;
      const row = gateway.view.get(Kind.kv, key);
      const content = row?.value ? decodeKv(row.value) : null;
      this.locks.changed(key, content ?? undefined);
      if (store.isContested(key)) continue;
      if (row !== undefined) this.#mark.note(row);
      const index = store.written(key);
      // Only a sweep tells which keys the keeper holds.
      if (index === undefined || (content === null && !this.#swept)) unwritten.push(key);
      else if (content !== null || index > 0) writes.push({ key, content, index });
      else changes.push(keepWritten(key, 0));
    }
    for (const [key, there] of await this.#readAtConsul(unwritten)) {
      if (this.#unnameable.has(key)) continue;
      this.locks.saw(key, there ?? undefined);
      const action = this.#decisions.of(key, there);
      if (there !== null && 'index' in action) this.locks.sawExpected(key, there);
      if (action.kind === 'contested') {
        await this.#continuity.assertUnbroken();
        changes.push(this.#decisions.contested(key, action.why, there));
      } else if (action.kind === 'same' && (action.index === 0 || !born.has(key)))
        changes.push(keepWritten(key, action.index));
      else if (action.kind !== 'uncopied') {
        const content = contentOf(gateway.view.get(Kind.kv, key));
        writes.push({ key, content, index: action.index });
        if (this.#continuity.isInherited(action.index))
          gateway.log.info(
            { key, index: action.index },
            "replacing a value at Consul that is presumed to be the previous owner's, and not a direct write",
          );
      }
    }
    await store.write(...changes);
    return writes.filter(
      ({ key, content }) => content !== null || !(this.locks.keeps(key) || this.#queue.isDeletedLater(key)),
    );
  }

  /** The entries of these keys at Consul; null for a key that is missing, or that no request may name. */
  async #readAtConsul(keys: readonly string[]): Promise<ReadonlyMap<string, KvEntry | null>> {
    const entries = new Map<string, KvEntry | null>();
    for (const [at, reading] of (await this.#consul.readKeys(keys)).entries()) {
      const key = must(keys[at]);
      if (reading.kind === 'trouble') {
        if (reading.unnameable !== true) throw new Trouble(reading.why);
        this.#leaveOut(key);
      }
      entries.set(key, reading.kind === 'entry' ? reading.entry : null);
    }
    return entries;
  }

  #leaveOut(key: string): void {
    this.#unnameable.add(key);
    this.#options.gateway.log.warn(
      { key },
      'not replicated to Consul: it refuses requests that name this key',
    );
  }
}
