// Making the copy of one rule equal to Consul for a cutover.
//
// Promise: afterwards the copy has every write that a gateway has acknowledged, and the write pause has cost only what changed.
//
// Mechanism: a pass over a large Consul takes a minute, so it runs before the pause. From before the pass, every gateway records
// the keys and nodes that its clients write (../../routing/under-way.ts). The copier collects these records and reads what they
// name, all the time and once more in the pause.
//
// Rules:
// K1. The pause has another whole pass unless every gateway has an unbroken record, and the checkpoint still stands. A gateway that
//     has restarted or is left out has no record.
// K2. The pause also has a whole pass if that is quick. Then no direct write from before the pause is missed.
// K3. A direct write of a key that is missed is never taken for a copied one (../../consul/rules/copied-mark.ts). One of the catalog
//     is adopted after the step (closing-pass.ts).

import { Kind } from '../../../src/state/kinds.ts';
import type { KeyRecorder } from '../../../src/state/store.ts';
import { ask } from '../../calls/calls.ts';
import { calls } from '../../calls/table.ts';
import { copiedMarkKey, encodeCopiedMark, laterMax, versionTag } from '../../consul/rules/copied-mark.ts';
import type { WriteTarget } from '../../consul/rules/write-target.ts';
import type { ReplicationDeps } from '../deps.ts';
import type { RuleReplication } from '../rule-replication.ts';
import { stillStands, writeCheckpoint, type Checkpoint } from './checkpoint.ts';

/** A pass is quick if it is expected to take at most this share of the time that is left of the pause. */
const quickShare = 1 / 4;
/** The pause follows its preparation at once, and lasts for ten seconds at most. */
const keptMs = 30_000;

export class Comparison {
  readonly replication: RuleReplication;
  checkpoint: Checkpoint | undefined;
  /** Why the pause needs a whole pass (rule K1). */
  whyWhole: string | undefined = 'the comparison before the pause was made by another gateway';
  readonly #deps: ReplicationDeps;
  readonly #id: string;
  #gateways: readonly string[] = [];
  /** The last pass has proved the copy up to this index. */
  #through = 0;
  /** The keys that were stored since that pass began. */
  #stored: KeyRecorder | undefined;
  #cancelExpiry = (): void => undefined;

  constructor(deps: ReplicationDeps, replication: RuleReplication) {
    this.replication = replication;
    this.#deps = deps;
    this.#id = `${deps.gateway.nodeId}:${deps.gateway.random()}`;
  }

  /** `gateways`: all that may write to Consul for clients. Undefined: some do not take part. */
  async prepare(gateways: readonly string[] | undefined, signal: AbortSignal): Promise<void> {
    const { gateway, limits } = this.#deps;
    const { of, prefix } = this.replication.rule;
    this.#gateways = gateways ?? [];
    this.whyWhole = gateways === undefined ? 'a gateway is left out' : undefined;
    await this.#collect(true);
    if (this.whyWhole === undefined) {
      this.checkpoint = await writeCheckpoint(this.#deps, `${of} ${prefix}`).catch(() => undefined);
      if (this.checkpoint === undefined) this.whyWhole = 'no checkpoint could be written below _gw/';
    }
    const passed = new AbortController();
    const follow = async (): Promise<void> => {
      let open: readonly WriteTarget[] = [];
      while (!passed.signal.aborted) {
        await gateway.clock.sleep(limits.tickMs, passed.signal);
        const targets = [...new Set([...open, ...(await this.#collect())])];
        // Trouble at Consul may be over when the pass is.
        open = await this.replication.recheck(targets, signal).then(
          () => [],
          () => targets,
        );
      }
      await this.replication.recheck([...open, ...(await this.#collect())], signal);
    };
    try {
      await Promise.all([this.#pass(signal).finally(() => passed.abort()), follow()]);
      signal.throwIfAborted();
    } catch (error) {
      this.close();
      throw error;
    }
    this.#expireLater();
  }

  /** To be called while writes are paused, and this replica has all logs. Returns whether it has made a whole pass. */
  async finish(waitMs: number, signal: AbortSignal): Promise<boolean> {
    const { replication, checkpoint } = this;
    this.#expireLater();
    const [written, passMs] = await Promise.all([this.#collect(), replication.parts.passMs()]);
    if ((this.#stored?.keys.size ?? 0) > laterMax)
      this.whyWhole ??= 'too many keys were written during the comparison';
    let isWhole = this.whyWhole !== undefined || passMs <= quickShare * waitMs;
    if (!isWhole) {
      await Promise.all([replication.recheck(written, signal), replication.recheckVolatile(signal)]);
      isWhole = checkpoint === undefined || !(await stillStands(this.#deps, checkpoint));
      if (isWhole) this.whyWhole = 'the checkpoint is gone from Consul';
    }
    if (isWhole) {
      await this.#pass(signal);
      await replication.recheck([], signal);
    }
    this.#assertEqual();
    await this.#mark();
    return isWhole;
  }

  close(): void {
    this.#cancelExpiry();
    this.#stored?.close();
    this.#stored = undefined;
    this.whyWhole ??= 'the comparison before the pause is too old';
  }

  #expireLater(): void {
    this.#cancelExpiry();
    this.#cancelExpiry = this.#deps.gateway.clock.after(keptMs, () => this.close());
  }

  async #pass(signal: AbortSignal): Promise<void> {
    const { replication } = this;
    this.#stored?.close();
    if (replication.rule.of === 'kv') this.#stored = this.#deps.gateway.view.recordKeys(Kind.kv);
    this.#through = await replication.parts.pass(signal);
    // A key that was deleted during a look is proved by the next one.
    if (replication.doubt !== undefined) await replication.parts.pass(signal);
    this.#assertEqual();
  }

  #assertEqual(): void {
    const { breaker, doubt } = this.replication;
    if (breaker?.isTripped === true) throw new Error(`mass delete held back: ${breaker.question ?? ''}`);
    if (doubt !== undefined) throw new Error(doubt);
  }

  /** What clients have written through the gateways since the last call. */
  async #collect(isFirst = false): Promise<readonly WriteTarget[]> {
    if (this.whyWhole !== undefined) return [];
    const { of, prefix } = this.replication.rule;
    const askOne = async (name: string): Promise<readonly WriteTarget[]> => {
      const request = { id: this.#id, of, prefix, isFirst };
      const targets = await ask(this.#deps.gateway, name, calls.recordedWrites, request).catch(() => null);
      if (targets === null)
        this.whyWhole ??= `${name} has no record of its writes (it has restarted, or is overloaded)`;
      return targets ?? [];
    };
    return (await Promise.all(this.#gateways.map(askOne))).flat();
  }

  /** Rule K3. */
  async #mark(): Promise<void> {
    const { gateway, phases, stepReader } = this.#deps;
    const { of, prefix } = this.replication.rule;
    if (of !== 'kv') return;
    const later = new Set<string>();
    for (const key of this.#stored?.keys ?? []) {
      const row = key.startsWith(prefix) ? gateway.view.get(Kind.kv, key) : undefined;
      if (row?.value && row.stamp > this.#through) later.add(versionTag(key, row.stamp));
    }
    const mark = { step: phases.ofKey(prefix)?.step ?? 0, through: this.#through, later };
    if (!(await stepReader.put(copiedMarkKey(prefix), encodeCopiedMark(mark))))
      throw new Error('Permission denied: the migration token may not write the keys below _gw/ at Consul');
  }
}
