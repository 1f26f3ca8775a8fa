import type { IndexCheck } from '../../consul/write/consul-txn.ts';
import { isPathSafe } from '../../consul/rules/key-rules.ts';
import { dropBatch, keepBatch, keepProgress, keepWritten } from './reverse-store.ts';
import type { KeyDecisions } from './key-decisions.ts';
import { batchOf, resolveInDoubt } from './resolve-in-doubt.ts';
import type { SourceLocks } from '../../locks/source-locks.ts';
import { type SourceContinuity, Trouble, type SourceContinuityOptions } from './source-continuity.ts';
import {
  transactionsOf,
  txnValueBytesMax,
  writeLarge,
  writeTogether,
  type Write,
  type WriteOutcome,
} from './source-writes.ts';
import { gatewayKey } from '../../consul/rules/gateway-keys.ts';
import { someAtOnce } from '../../ports/some-at-once.ts';
import type { Consul } from '../../consul/consul.ts';

export interface BatchWriterOptions extends Pick<
  SourceContinuityOptions,
  'gateway' | 'store' | 'rule' | 'consul' | 'termKeys'
> {
  readonly continuity: SourceContinuity;
  readonly decisions: KeyDecisions;
  readonly locks: Pick<SourceLocks, 'written' | 'refused'>;
  /** `consul` with the priority that its requests have at present. */
  readonly consulNow: () => Consul;
  /** The key was in a transaction whose result is unknown, and must be compared again. */
  readonly onInDoubt: (key: string) => void;
  /** Consul takes no request that names the key. */
  readonly onUnnameable: (key: string) => void;
  readonly count: (what: 'written' | 'removed' | 'batches', by: number) => void;
}

/** Sends the transactions of reverse replication to Consul. It stores each one beforehand, and its result afterwards. */
export class BatchWriter {
  /** Keys whose present value Consul refuses for its size. They block a rollback, but no other key. */
  readonly oversized = new Set<string>();
  readonly #options: BatchWriterOptions;
  #nextBatch = 1;

  constructor(options: BatchWriterOptions) {
    this.#options = options;
  }

  /** Resolves to false if Consul refuses an operation on a lock. Then not all was written. */
  async writeAll(termCheck: IndexCheck, writes: readonly Write[]): Promise<boolean> {
    for (const some of transactionsOf(writes)) if (!(await this.write(termCheck, some))) return false;
    return true;
  }

  async write(termCheck: IndexCheck, writes: readonly Write[]): Promise<boolean> {
    const { gateway, store, rule } = this.#options;
    const [{ prefix }, consul] = [rule, this.#options.consulNow()];
    const [first] = writes;
    if (first?.content && first.ops === undefined && first.content.value.length > txnValueBytesMax) {
      const write = { ...first, content: first.content };
      return this.#finish(writes, await writeLarge(consul, termCheck, write));
    }
    const id = this.#batchId();
    await store.write(keepBatch(prefix, batchOf(id, writes)));
    const progress = {
      key: gatewayKey.progress(gateway.nodeName, prefix),
      index: store.progress(prefix),
      id,
    };
    const outcome = await writeTogether(consul, termCheck, progress, writes);
    if (outcome.kind !== 'too-large') return this.#finish(writes, outcome);
    // Consul's txn_max_req_len is below its default.
    await store.write(dropBatch(prefix));
    if (writes.length > 1) {
      const half = Math.ceil(writes.length / 2);
      return (
        (await this.write(termCheck, writes.slice(0, half))) && this.write(termCheck, writes.slice(half))
      );
    }
    if (!first?.content || first.ops !== undefined) return this.#finish(writes, outcome);
    return this.#finish(writes, await writeLarge(consul, termCheck, { ...first, content: first.content }));
  }

  /** @throws Trouble where nothing was written: the keys go back into the queue */
  async #finish(writes: readonly Write[], outcome: WriteOutcome): Promise<boolean> {
    const { store, rule, termKeys } = this.#options;
    const { prefix } = rule;
    // Before the next batch, `resolveInDoubt` finds out whether the transaction was applied.
    if (outcome.kind === 'unknown') throw new Trouble(outcome.why);
    if (outcome.kind === 'done') {
      await store.write(
        ...[...outcome.indexes].map(([key, index]) => keepWritten(key, index)),
        ...(outcome.progress > 0 ? [keepProgress(prefix, outcome.progress)] : []),
        dropBatch(prefix),
      );

      for (const { key } of writes) this.oversized.delete(key);
      this.#options.locks.written(writes);
      this.#countWrites(writes);
      return true;
    }
    await store.write(dropBatch(prefix));
    switch (outcome.kind) {
      case 'changed':
        await this.#options.continuity.assertUnbroken();
        for (const key of outcome.keys) {
          const change = await this.#options.decisions.recheck(key);
          if (change !== undefined) await store.write(change);
        }
        throw new Trouble('keys had another index at Consul: checking again');
      case 'lock-refused':
        for (const [key, why] of outcome.reasons) this.#options.locks.refused(key, why);
        return false;
      case 'term-changed':
        termKeys.forget(prefix);
        throw new Trouble('the term key at Consul changed: checking again');
      case 'source-changed':
        await this.#options.continuity.assertUnbroken();
        throw new Trouble('checking the last write to Consul again');
      case 'unnameable':
        // No URL can name these keys, and Consul has now refused them in a transaction too.
        for (const { key } of writes)
          if (writes.length === 1 || !isPathSafe(key)) this.#options.onUnnameable(key);
        throw new Trouble('Consul refuses the name of one of the keys: the others are sent without it');
      case 'too-large':
        for (const { key, ops } of writes) {
          this.oversized.add(key);
          if (ops !== undefined)
            this.#options.locks.refused(key, 'its value does not fit into a transaction of Consul');
        }
        return true;
      case 'trouble':
        throw new Trouble(outcome.why);
    }
  }

  #countWrites(writes: readonly Write[]): void {
    const { count } = this.#options;
    const removed = writes.filter(({ content }) => content === null).length;
    count('batches', 1);
    count('written', writes.length - removed);
    count('removed', removed);
  }

  /** Sends transactions on different keys in parallel. Transactions that Consul refuses are repeated alone, which deals with the reason. */
  async writeAtOnce(termCheck: IndexCheck, transactions: readonly (readonly Write[])[]): Promise<void> {
    const {
      gateway,
      store,
      rule: { prefix },
    } = this.#options;
    const all = transactions.flat();
    const progress = { key: gatewayKey.progress(gateway.nodeName, prefix), index: store.progress(prefix) };
    await store.write(keepBatch(prefix, batchOf(this.#batchId(), all)));
    const indexes = new Map<string, number>();
    const refused: (readonly Write[])[] = [];
    await someAtOnce(transactions, async (writes) => {
      const outcome = await writeTogether(this.#options.consulNow(), termCheck, progress, writes);
      if (outcome.kind === 'unknown') throw new Trouble(outcome.why);
      if (outcome.kind !== 'done') refused.push(writes);
      else for (const [key, index] of outcome.indexes) indexes.set(key, index);
    });
    await this.#finish(
      all.filter(({ key }) => indexes.has(key)),
      { kind: 'done', indexes, progress: 0 },
    );
    for (const writes of refused) await this.write(termCheck, writes);
  }

  #batchId(): string {
    const { gateway, rule } = this.#options;
    return `${gateway.nodeId}:${rule.term}:${Math.floor(gateway.clock.fleetMs())}:${this.#nextBatch++}`;
  }

  /** A transaction that was under way when this gateway stopped, or whose response was lost. */
  async resolveInDoubt(): Promise<void> {
    const { store, rule, consul, gateway } = this.#options;
    const { prefix } = rule;
    const batch = store.batch(prefix);
    if (batch === undefined) return;
    await this.#options.continuity.assertUnbroken();
    const progress = { key: gatewayKey.progress(gateway.nodeName, prefix), index: store.progress(prefix) };
    await store.write(...(await resolveInDoubt(consul, prefix, progress, batch)), dropBatch(prefix));
    for (const key of batch.keys) this.#options.onInDoubt(key);
  }
}
