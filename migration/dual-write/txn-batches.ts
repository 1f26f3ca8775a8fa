import type { TxnOutcome } from './term-checked-txns.ts';
import type { TxnPlan, WritePlan } from './write-plans.ts';
import type { Clock } from '../../src/kernel/clock.ts';

/** Operations in one batch: Consul takes 64 in a transaction, and the term key and its companions need some of them. */
const opsMax = 60;
/** Bytes of the operations in one batch; a larger write goes alone. The value is an estimate. */
const bytesMax = 128 * 1024;
/**
 * How long a write waits for the previous transaction in order to share the next one, milliseconds. A nearby Consul finishes
 * within this time, and is slower with two transactions at once. For a distant Consul the wait is small beside the round trip.
 * The value is an estimate.
 */
const waitMsMax = 4;
/** Transactions of one group that are under way at a time. The value is an estimate. */
const underWayMax = 32;

interface Waiting {
  readonly plan: WritePlan;
  readonly resolve: (outcome: TxnOutcome | Promise<TxnOutcome>) => void;
}

/** Writes of one token under one rule. */
interface Group {
  underWay: number;
  waiting: Waiting[];
  /** A timer will send the waiting writes, even if the running transactions have not finished. */
  isTimed: boolean;
}

/**
 * Combines writes that cannot fail into shared transactions under load. They then need one entry of Consul's log, one check of
 * the term key and one round trip. If a batch fails, its writes are sent again one by one, so that no client gets an error that
 * another client caused.
 */
export class TxnBatches {
  readonly #clock: Clock;
  readonly #sendTxn: (plan: TxnPlan) => Promise<TxnOutcome>;
  readonly #groups = new Map<string, Group>();

  constructor(clock: Clock, sendTxn: (plan: TxnPlan) => Promise<TxnOutcome>) {
    this.#clock = clock;
    this.#sendTxn = sendTxn;
  }

  async send(plan: WritePlan): Promise<TxnOutcome> {
    const [rule] = plan.rules;
    if (!plan.shares || rule === undefined || bytesOf(plan) > bytesMax) return this.#sendTxn(plan);
    const name = JSON.stringify([plan.token, rule.prefix, rule.term]);
    const group = this.#groups.get(name) ?? { underWay: 0, waiting: [], isTimed: false };
    this.#groups.set(name, group);
    return new Promise((resolve) => {
      group.waiting.push({ plan, resolve });
      if (group.underWay === 0) this.#sendWaiting(name, group);
      else this.#sendSoon(name, group);
    });
  }

  #sendSoon(name: string, group: Group): void {
    if (group.isTimed) return;
    group.isTimed = true;
    void this.#clock.sleep(waitMsMax).then(() => {
      group.isTimed = false;
      this.#sendWaiting(name, group);
    });
  }

  #sendWaiting(name: string, group: Group): void {
    while (group.underWay < underWayMax && group.waiting.length > 0) {
      const batch = nextBatch(group.waiting);
      group.waiting = group.waiting.slice(batch.length);
      group.underWay += 1;
      void this.#sendBatch(batch).finally(() => {
        group.underWay -= 1;
        this.#sendWaiting(name, group);
      });
    }
    const isIdle = group.underWay === 0 && group.waiting.length === 0;
    if (isIdle && this.#groups.get(name) === group) this.#groups.delete(name);
  }

  /** Never rejects. Errors go to the waiting callers. */
  async #sendBatch(batch: readonly Waiting[]): Promise<void> {
    const [first] = batch;
    if (first === undefined) return;
    if (batch.length === 1) {
      const outcome = this.#sendTxn(first.plan);
      first.resolve(outcome);
      await outcome.catch(() => undefined);
      return;
    }
    try {
      const ops = batch.flatMap(({ plan }) => plan.ops);
      const isAbandoned = (): boolean => batch.some(({ plan }) => plan.request.isAbandoned?.() === true);
      const outcome = await this.#sendTxn({ ...first.plan, ops, request: { isAbandoned } });
      if (
        outcome.kind === 'failed' ||
        outcome.kind === 'no-txn' ||
        (outcome.kind === 'refused' && isAbandoned())
      ) {
        for (const { plan, resolve } of batch) resolve(this.#sendTxn(plan));
        return;
      }
      for (const [at, { resolve }] of batch.entries()) {
        resolve(
          outcome.kind === 'done' ? { ...outcome, results: outcome.results.slice(at, at + 1) } : outcome,
        );
      }
    } catch (error) {
      const failed = Promise.reject<TxnOutcome>(error);
      for (const { resolve } of batch) resolve(failed);
    }
  }
}

function nextBatch(waiting: readonly Waiting[]): readonly Waiting[] {
  let bytes = 0;
  const end = waiting.findIndex(({ plan }, at) => {
    bytes += bytesOf(plan);
    return at >= opsMax || (at > 0 && bytes > bytesMax);
  });
  return end < 0 ? waiting : waiting.slice(0, end);
}

function bytesOf({ ops }: TxnPlan): number {
  return ops.reduce((sum, op) => sum + op.length, 0);
}
