import { Kind } from '../../../src/state/kinds.ts';
import { sourceIndexOf } from '../../../src/state/migration/source-index.ts';
import type { Row } from '../../../src/state/store.ts';
import { decodeKv } from '../../../src/state/values.ts';
import type { Zones } from '../../../src/state/zones/zones.ts';
import type { KvEntry } from '../../consul/read/consul-reader.ts';
import { uncopiedKey } from '../../consul/rules/uncopied-keys.ts';
import {
  judge,
  type Content,
  type ContestReason,
  type SourceContent,
  type ReverseAction,
} from '../rules/reverse-action.ts';
import { keepContested, keepWritten, type Baseline, type Change } from './reverse-store.ts';
import type { ReplicatedMark } from './replicated-mark.ts';
import { Trouble, type SourceContinuity, type SourceContinuityOptions } from './source-continuity.ts';

/** Consul takes no request that names the key: it cannot be written to Consul either. */
export class Unnameable extends Trouble {}

export interface KeyDecisionsOptions extends Pick<
  SourceContinuityOptions,
  'gateway' | 'rule' | 'consul' | 'store'
> {
  readonly continuity: SourceContinuity;
  readonly mark: ReplicatedMark;
  /** See `SourceLocks.explains`. */
  readonly isByLock: (key: string, there: Content | null) => boolean;
  readonly zones: Zones;
  /** Is aborted when this gateway stops the rule's reverse replication. */
  readonly signal: AbortSignal;
  readonly onContested: (why: ContestReason) => void;
}

/** Decides for single keys of a rule what has to be done at Consul. */
export class KeyDecisions {
  readonly #options: KeyDecisionsOptions;

  constructor(options: KeyDecisionsOptions) {
    this.#options = options;
  }

  /** `there`: the key as Consul has it; null: it has none. */
  of(
    key: string,
    there: KvEntry | null,
    { index: baseline, behind }: Baseline = this.#options.continuity.baseline,
  ): ReverseAction {
    const { gateway, rule, store, zones, isByLock, mark, continuity } = this.#options;
    const row = gateway.view.get(Kind.kv, key);
    // A rule has the highest term of its zones. So a lower term alone does not prove that a row is from before the cutover.
    const isCopy = row !== undefined && row.term < rule.term && sourceIndexOf(zones, row) !== undefined;
    // A deleted lock stays at Consul during its lock-delay.
    const isReplicated =
      row !== undefined && mark.covers(row) && (row.value !== null || there?.lockIndex === 0);
    const unknown = row === undefined;
    const uncopied = (isCopy || unknown) && uncopiedKey(key, there?.value.length ?? 0) !== undefined;
    const written = isByLock(key, there) ? (there?.modifyIndex ?? 0) : store.written(key);
    return judge(contentOf(row), there, {
      baseline,
      written,
      unseen: there !== null && !behind && continuity.wasMissed(key, there.modifyIndex),
      untouched: (isCopy || isReplicated) && !behind,
      // A copy is born with its CreateIndex at Consul, and keeps that until it is deleted.
      isCreatedAtConsul: row !== undefined && !behind && continuity.isBeforeCutover(row.born),
      unknown,
      uncopied,
    });
  }

  /**
   * Reads a key that seems contested once more. Resolves to the change to store, or to undefined if the key is to be replicated.
   * `isOvertaken`: whether the queue has dealt with the key meanwhile, whose write must not be taken for another client's.
   */
  async recheck(key: string, isOvertaken = (): boolean => false): Promise<Change | undefined> {
    const { store, continuity, isByLock } = this.#options;
    const written = store.written(key);
    const there = await this.readAtConsul(key);
    if (isOvertaken()) return undefined;
    continuity.assertNotOlder(there?.modifyIndex, written);
    if (isByLock(key, there)) await store.write(keepWritten(key, there?.modifyIndex ?? 0));
    const action = this.of(key, there);
    if (action.kind === 'contested') return this.contested(key, action.why, there);
    return action.kind === 'same' ? keepWritten(key, action.index) : undefined;
  }

  /** The change that leaves a key alone until an operator decides. */
  contested(key: string, why: ContestReason, there: SourceContent | null): Change {
    const { gateway, rule, signal, onContested } = this.#options;
    // The next owner of its zone may have written it.
    if (signal.aborted) throw new Trouble('stopped');
    gateway.log.warn(
      { key, why, prefix: rule.prefix },
      'a key was written directly at Consul: reverse replication leaves it alone',
    );
    onContested(why);
    return keepContested({ key, why, index: there?.modifyIndex ?? 0, atMs: gateway.clock.fleetMs() });
  }

  /** Null: Consul has no such key. */
  async readAtConsul(key: string): Promise<KvEntry | null> {
    const { consul } = this.#options;
    const reading = await consul.readKey(key);
    if (reading.kind === 'trouble' && reading.unnameable === true) throw new Unnameable(reading.why);
    if (reading.kind === 'trouble') throw new Trouble(reading.why);
    return reading.kind === 'absent' ? null : reading.entry;
  }
}

export function contentOf(row: Row | undefined): Content | null {
  if (row === undefined || row.value === null) return null;
  const { value, flags } = decodeKv(row.value);
  return { value, flags };
}
