// Dual writes, in the phases `dual`, `shadow` and `local-reads`.
//
// Promise: a write that a client makes through a gateway is at Consul when it is acknowledged, and reaches the gateways without
// waiting for replication.
//
// Mechanism: write-plans.ts turns the request into a transaction, term-checked-txns.ts sends it, and relay.ts stores the result
// under Consul's index. The intent log remembers writes whose result is not stored yet, and the repairer reads those keys again.
//
// Rules:
// D1. Consul is written first, and only Consul's response decides the outcome.
// D2. The transaction checks the term key, so Consul refuses a gateway that has missed a cutover. A write that fits no
//     transaction, or whose token may not read the term key, needs a lease instead (leased-writes.ts).
// D3. A failure at the gateway never fails the client's write. The key becomes a repair.
// D4. If Consul refuses an index that this replica has shown, the key is read at Consul, so that the client's next attempt can succeed.
//     After a rollback every index of the gateways is such a one. The write is never sent again with another index.

import { refusalReply } from '../../compat/wire/refusal-reply.ts';
import { abandoned } from '../../src/state/refusal.ts';
import { failure, type ApiRequest, type Reply } from '../../compat/wire/http.ts';
import { inTime } from '../../src/kernel/clock.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { MirrorRecord } from '../../src/state/migration/mirror.ts';
import type { PhaseRule } from '../../src/state/migration/phases.ts';
import { sourceIndexOf } from '../../src/state/migration/source-index.ts';
import type { Zones } from '../../src/state/zones/zones.ts';
import { OwnWrites } from './own-writes.ts';
import type { PartContext, ConsulContext } from '../ports/parts.ts';
import { someAtOnce } from '../ports/some-at-once.ts';
import type { SourceProxy } from '../consul/proxy/source-proxy.ts';
import { TermKeys } from '../consul/write/term-keys.ts';
import type { IntentLog } from './intent-log.ts';
import { KeyMutexes } from './key-mutexes.ts';
import { LeasedWrites } from './leased-writes.ts';
import { refuseMissedSteps } from './missed-step.ts';
import { deleteInParts, relay } from './relay.ts';
import { Repairer } from './repairer.ts';
import { SharedCommits } from './shared-commits.ts';
import { TermCheckedTxns, type NotAcknowledged } from './term-checked-txns.ts';
import { TxnBatches } from './txn-batches.ts';
import { planWrite, type PlanContext, type WritePlan, type Written } from './write-plans.ts';
import { isTree, mayChangeBelow, pathOf, treesOf, type WriteTarget } from '../consul/rules/write-target.ts';

/** How long a refusal waits for rule D4, milliseconds. */
const refreshMsMax = 250;

/** In `dual`, how long a write waits to share a commit with others, milliseconds. The value is an estimate. */
const shareMsMax = 50;

/** Keys of one write whose visibility is measured, at most. */
const acknowledgedMax = 128;

/** A write after Consul has responded. */
interface Answered {
  readonly reply: Reply;
  /** Resolves once the write is stored at this gateway, or queued as a repair. Never rejects. */
  readonly stored: Promise<void>;
}

/** Makes a client's write at Consul first, and then stores it at this gateway under Consul's index (rules D1 to D4). */
export class DualWriter {
  readonly #context: PartContext;
  readonly #proxy: SourceProxy;
  readonly #intents: IntentLog;
  readonly #planContext: PlanContext;
  readonly #mutexes = new KeyMutexes();
  readonly #commits: SharedCommits;
  readonly #batches: TxnBatches;
  readonly #leased: LeasedWrites;
  readonly #count: Readonly<
    Record<'txn' | 'plain' | 'refused' | 'unknown' | 'crowded' | 'notStored', (by?: number) => void>
  >;
  readonly #tookMs: (value: number) => void;
  readonly #underWay = new Set<Promise<unknown>>();
  /** Targets of acknowledged writes that this gateway has not stored yet. Each promise resolves once the write is stored. */
  readonly #unstored = new Map<WriteTarget, Promise<void>>();
  readonly termKeys: TermKeys;
  /** What this gateway wrote at Consul. */
  readonly ownWrites: OwnWrites;
  readonly repairer: Repairer;
  /** See `RepairerOptions`. */
  onRefreshed: (record: MirrorRecord) => void = () => undefined;

  constructor(context: ConsulContext, intents: IntentLog, zones: () => Zones) {
    const { gateway, phases, proxy } = context;
    const consul = context.consul.forClient;
    this.#context = context;
    this.#proxy = proxy;
    this.#intents = intents;
    this.#planContext = { gateway, phases, zones };
    this.termKeys = new TermKeys(consul, context.identity);
    const refuseMissedStep = refuseMissedSteps(gateway);
    const writes = { gateway, phases, consul, proxy, termKeys: this.termKeys, refuseMissedStep };
    const txns = new TermCheckedTxns(writes, (rules, write) => this.#leased.during(rules, write));
    this.#commits = new SharedCommits(gateway.clock, shareMsMax);
    this.#batches = new TxnBatches(gateway.clock, (plan) => txns.send(plan));
    this.#leased = new LeasedWrites(writes);
    this.ownWrites = new OwnWrites(gateway.clock.monoMs);
    this.repairer = new Repairer({
      gateway,
      phases,
      consul: context.consul,
      intents,
      mutexes: this.#mutexes,
      ownWrites: this.ownWrites,
      onRefreshed: (record) => this.onRefreshed(record),
    });
    const { metrics } = gateway;
    this.#count = {
      txn: metrics.counter('dual.writes', { how: 'fenced' }),
      plain: metrics.counter('dual.writes', { how: 'plain' }),
      refused: metrics.counter('dual.refused'),
      unknown: metrics.counter('dual.unknown'),
      crowded: metrics.counter('dual.crowded'),
      notStored: metrics.counter('dual.not_stored'),
    };
    this.#tookMs = metrics.histogram('dual.time');
  }

  /** Undefined: the command is no write of keys that could be sent to both sides. `rules`: the phase rules of its keys. */
  write(request: ApiRequest, command: Command, rules: readonly PhaseRule[]): Promise<Reply> | undefined {
    const plan = planWrite(this.#planContext, request, command, rules);
    return plan && this.#tracked(this.#write(plan));
  }

  /**
   * Makes a write at Consul alone, unless this gateway missed a step of its keys. Undefined: the command is no write of
   * keys.
   */
  writeAtConsul(
    request: ApiRequest,
    command: Command,
    rules: readonly PhaseRule[],
  ): Promise<Reply> | undefined {
    const plan = planWrite(this.#planContext, request, command, rules);
    return plan && this.#tracked(this.#leased.send(plan).then(({ reply }) => reply));
  }

  /** See `LeasedWrites.missedStep`. */
  missedStep(rules: readonly PhaseRule[]): Promise<Reply | undefined> {
    return this.#leased.missedStep(rules);
  }

  /** Resolves when no write is under way, and what Consul took is stored at this gateway. */
  async settled(): Promise<void> {
    while (this.#underWay.size > 0) await Promise.allSettled(this.#underWay);
  }

  /** Writes that clients were told of, that may have changed keys below a prefix, and that are not stored at this gateway yet. */
  unstoredBelow(prefix: string): number {
    return [...this.#unstored.keys()].filter((target) => mayChangeBelow(target, prefix)).length;
  }

  #tracked<T>(work: Promise<T>): Promise<T> {
    this.#underWay.add(work);
    void work.finally(() => this.#underWay.delete(work)).catch(() => undefined);
    return work;
  }

  async #write(plan: WritePlan): Promise<Reply> {
    const { targets } = plan;
    if (this.#mutexes.isTaken(targets)) this.#commits.now();
    const free = this.#mutexes.take(targets);
    if (free === undefined) {
      this.#count.crowded();
      return failure(429, 'Too many writes of this key are waiting: try again later');
    }
    const release = await free;
    if (targets.some(isTree)) {
      // A tree is deleted key by key, as this replica has it. So pending writes are committed first.
      this.#commits.now();
      await Promise.all(this.#unstored.values());
    }
    if (plan.request.isAbandoned?.() === true) {
      release();
      return refusalReply(abandoned);
    }
    let answered: Answered;
    try {
      this.#intents.begin(targets);
      answered = await this.#atSource(plan);
    } catch (error) {
      // A defect: Consul may have taken the write.
      this.#intents.addRepairs(targets, 'unknown');
      release();
      throw error;
    }
    // The next write of the key begins once this one is stored.
    const stored = this.#tracked(answered.stored.finally(release));
    for (const target of targets) this.#unstored.set(target, stored);
    void stored.finally(() => {
      for (const target of targets) this.#unstored.delete(target);
    });
    this.#tookMs(this.#context.gateway.clock.monoMs() - plan.startedMs);
    return answered.reply;
  }

  async #atSource(plan: WritePlan): Promise<Answered> {
    const afterIndex = this.#proxy.highWater;
    const txn = await this.#batches.send(plan);
    switch (txn.kind) {
      case 'done': {
        this.#count[txn.isLeased ? 'plain' : 'txn']();
        for (const prefix of treesOf(plan.targets)) this.ownWrites.noteTree(prefix, txn.deletedIndex);
        const written = plan.done(txn.results, txn.deletedIndex);
        this.ownWrites.noteUnindexed(written.unclear, afterIndex);
        return { reply: written.reply, stored: this.#store(plan, written) };
      }
      case 'failed': {
        const reply = plan.failed(txn.errors);
        if (reply === undefined) return this.#withoutTxn(plan);
        await this.#refresh(plan, plan.compared(txn.errors));
        return this.#notAcknowledged(plan, { kind: 'refused', reply });
      }
      case 'no-txn':
        return this.#withoutTxn(plan);
      default:
        if (txn.kind === 'unknown') this.ownWrites.noteUnindexed(plan.targets, afterIndex);
        return this.#notAcknowledged(plan, txn);
    }
  }

  async #withoutTxn(plan: WritePlan): Promise<Answered> {
    const afterIndex = this.#proxy.highWater;
    const sent = await this.#leased.send(plan);
    if (sent.kind !== 'refused') this.ownWrites.noteUnindexed(plan.targets, afterIndex);
    // Other refusals, such as that of a missing permission, say nothing about an index.
    const { status } = sent.reply;
    if (sent.kind === 'refused' && (status === 200 || status === 409))
      await this.#refresh(plan, plan.compared());
    if (sent.kind !== 'written') return this.#notAcknowledged(plan, sent);
    this.#count.plain();
    return { reply: sent.reply, stored: this.#lookUp(plan) };
  }

  /** Rule D4. A failure needs no repair, because the next refusal tries again. */
  async #refresh(plan: WritePlan, keys: readonly string[]): Promise<void> {
    if (keys.length === 0 || !plan.rules.some(({ phase }) => phase === 'local-reads')) return;
    const refreshed = someAtOnce([...new Set(keys)], (key) => this.repairer.refresh(key));
    await inTime(this.#context.gateway.clock, refreshMsMax, this.#tracked(refreshed));
  }

  #notAcknowledged({ targets }: WritePlan, { kind, reply }: NotAcknowledged): Answered {
    this.#count[kind]();
    if (kind === 'refused') this.#intents.resolve(targets);
    else this.#intents.addRepairs(targets, 'unknown');
    return { reply, stored: Promise.resolve() };
  }

  /** Stores at this gateway what Consul has. */
  async #store(plan: WritePlan, written: Written): Promise<void> {
    const { gateway, phases, evidence } = this.#context;
    const sourceMs = gateway.clock.monoMs();
    const { unclear, trees } = written;
    let { records } = written;
    this.#noteOwn(records);
    if (trees !== undefined) {
      this.#proxy.sawIndex(trees.index);
      const deleting = deleteInParts(this.#context, trees, (part) =>
        relay(gateway, phases, part, plan.rules),
      );
      // The database may be closed before a large tree is read.
      const deleted = await deleting.catch(() => undefined);
      if (deleted === undefined || deleted.problem !== undefined)
        return this.#notStored(plan, deleted?.problem);
      records = deleted.last.concat(records);
    }
    if (unclear.length > 0) this.#intents.addRepairs(unclear, 'unknown');
    // In `dual` nobody reads this replica, so the write can wait for a shared commit. Later phases compare it with Consul.
    const isUnread = plan.rules.every(({ phase }) => phase === 'dual');
    if (isUnread && !this.#mutexes.isAwaited(plan.targets)) await this.#commits.next();
    const problem = await relay(gateway, phases, records, plan.rules);
    if (problem !== undefined) return this.#notStored(plan, problem);
    this.#intents.resolve(plan.targets.filter((target) => !unclear.includes(target)));
    const hereMs = gateway.clock.monoMs();
    for (const { key, stamp, value } of records.slice(0, acknowledgedMax)) {
      evidence.acknowledged({
        key,
        index: stamp,
        deleted: value === null,
        sourceMs,
        hereMs,
        request: plan.request,
        startedMs: plan.startedMs,
      });
    }
  }

  #notStored({ targets }: WritePlan, why: string | undefined): void {
    this.#count.notStored();
    this.#context.gateway.log.debug(
      { why },
      'a write that Consul has applied was not stored at this gateway',
    );
    this.#intents.addRepairs(targets, 'relay');
  }

  #noteOwn(records: Written['records']): void {
    for (const { key, stamp, value, ix } of records) {
      this.#proxy.sawIndex(stamp);
      this.ownWrites.note(key, { index: stamp, deleted: value === null, locked: ix !== null });
    }
  }

  /** Reads the targets at Consul, for a write whose response does not show the result. */
  async #lookUp({ targets, request }: WritePlan): Promise<void> {
    const { gateway, evidence } = this.#context;
    const sourceMs = gateway.clock.monoMs();
    await Promise.all(
      targets.map(async (target) => {
        const problem = await this.repairer.lookUp(target);
        if (problem === undefined) this.#intents.resolve([target]);
        else this.#intents.addRepairs([target], 'plain');
        const key = pathOf(target);
        const row = problem === undefined && !isTree(target) ? gateway.view.get(Kind.kv, key) : undefined;
        const index = (row && sourceIndexOf(this.#planContext.zones(), row)) ?? 0;
        // The index may belong to a later write of another client, so it is not linked to this request's start time.
        evidence.acknowledged({
          key,
          index,
          deleted: row?.value === null,
          sourceMs,
          hereMs: gateway.clock.monoMs(),
          request,
        });
      }),
    );
  }
}
