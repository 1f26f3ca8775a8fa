import { Kind } from '../../../src/state/kinds.ts';
import {
  countUncopied,
  uncopiedKey,
  type UncopiedKey,
  type UncopiedKeys,
} from '../../consul/rules/uncopied-keys.ts';
import { keepWritten, type Baseline, type Change } from './reverse-store.ts';
import { keyPairs } from './key-pairs.ts';
import { Unnameable, type KeyDecisions } from './key-decisions.ts';
import { Trouble, type SourceContinuityOptions } from './source-continuity.ts';
import type { SourceLocks } from '../../locks/source-locks.ts';

export interface SweepOptions extends Pick<
  SourceContinuityOptions,
  'gateway' | 'rule' | 'consul' | 'store' | 'isOwn'
> {
  readonly decisions: KeyDecisions;
  readonly baseline: Baseline;
  /** See `SourceContinuity.isInherited`. */
  readonly isInherited: (index: number) => boolean;
  /** Whether the key is to be copied in any case. */
  readonly isQueued: (key: string) => boolean;
  /** Called with each key that is to be copied. */
  readonly onDiffering: (key: string, isMissingThere: boolean) => void;
  readonly locks: Pick<SourceLocks, 'saw' | 'sawExpected' | 'keeps'>;
  readonly signal: AbortSignal;
}

export interface SweepResult {
  readonly compared: number;
  /** About what was read from Consul. */
  readonly bytes: number;
  readonly differing: number;
  /** Keys that are contested since this sweep. */
  readonly bypassed: number;
  readonly uncopied: UncopiedKeys;
}

/** Compares all keys of a rule on both sides. */
export async function sweepKeys(options: SweepOptions): Promise<SweepResult> {
  const { consul, gateway, rule, isOwn, store, decisions, baseline, isQueued, signal } = options;
  const { onDiffering, locks } = options;
  let compared = 0;
  let bytes = 0;
  let differing = 0;
  let bypassed = 0;
  const uncopied: (UncopiedKey | undefined)[] = [];
  for await (const pairs of keyPairs(consul.reader, gateway.view, rule.prefix)) {
    const changes: { readonly change: Change; readonly isOvertaken: () => boolean }[] = [];
    for (const { key, there, index } of pairs) {
      if (signal.aborted) throw new Trouble('stopped');
      bytes += 2 * key.length + 1.4 * (there?.value.length ?? 0) + 100;
      if (!isOwn(key)) continue;
      locks.saw(key, there);
      if (store.isContested(key)) continue;
      compared += 1;
      const written = store.written(key);
      // The second condition means that this gateway wrote the key after Consul's response.
      if (isQueued(key) || (written !== undefined && written > index)) continue;
      // A replicated deletion leaves no record in the store, so only the row shows it.
      const gatewayIndex = (): number | undefined => gateway.view.get(Kind.kv, key)?.modifyIndex;
      const before = gatewayIndex();
      const isOvertaken = (): boolean =>
        isQueued(key) || store.written(key) !== written || gatewayIndex() !== before;
      const action = decisions.of(key, there ?? null, baseline);
      if (there !== undefined && 'index' in action) locks.sawExpected(key, there);
      if (action.kind === 'same') {
        if (written === undefined ? options.isInherited(action.index) : written !== action.index)
          changes.push({ change: keepWritten(key, action.index), isOvertaken });
        continue;
      }
      if (action.kind === 'uncopied') {
        uncopied.push(uncopiedKey(key, there?.value.length ?? 0));
        continue;
      }
      if (action.kind === 'delete' && locks.keeps(key)) continue;
      differing += 1;
      if (action.kind !== 'contested') onDiffering(key, there === undefined);
      else {
        const change = await decisions.recheck(key, isOvertaken).catch((error: unknown) => {
          if (error instanceof Unnameable) return { key, why: 'unnameable' } as const;
          throw error;
        });
        if (change === undefined) onDiffering(key, there === undefined);
        else if ('why' in change) uncopied.push(change);
        else {
          bypassed += 1;
          changes.push({ change, isOvertaken });
        }
      }
    }
    await store.write(...changes.flatMap(({ change, isOvertaken }) => (isOvertaken() ? [] : [change])));
  }
  return {
    compared,
    bytes,
    differing,
    bypassed,
    uncopied: countUncopied(uncopied.filter((each) => each !== undefined)),
  };
}
