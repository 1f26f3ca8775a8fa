import type { MismatchKind } from '../../evidence/snapshot.ts';
import {
  nextRecheck,
  startRecheck,
  type Found,
  type Recheck,
  type RecheckStep,
} from '../../rules/recheck.ts';
import { differs, mayBePartial, type Differences, type AnswerComparison } from './compare-answers.ts';

/** A response that differed and is looked at again. */
export interface OpenDifference {
  readonly kind: MismatchKind;
  /** Entries that have differed ever since, without a change on either side. */
  readonly entries: Differences;
  /** Other entries may have differed ever since, too. */
  readonly isPartial: boolean;
  readonly recheck: Recheck;
}

export function openDifference(
  { difference, entries }: Extract<AnswerComparison, { kind: 'differs' }>,
  nowMs: number,
  delaysMs: readonly number[],
): OpenDifference {
  return {
    kind: difference,
    entries,
    isPartial: mayBePartial(entries),
    recheck: startRecheck(nowMs, delaysMs),
  };
}

/**
 * What another look makes of a difference; `nowMs`: when the gateway was read for it. Entries that did not differ at the
 * first look do not count: they are found by other comparisons. A difference that is over is left as it was.
 */
export function lookAgain(
  open: OpenDifference,
  verdict: AnswerComparison,
  nowMs: number,
  delaysMs: readonly number[],
): Omit<RecheckStep, 'recheck'> & { readonly difference: OpenDifference } {
  const { found, entries, isPartial = open.isPartial } = findAgain(open, verdict);
  const { outcome, openMs, recheck } = nextRecheck(open.recheck, found, nowMs, delaysMs);
  if (outcome === 'transient' || outcome === 'indeterminate') return { outcome, openMs, difference: open };
  return { outcome, openMs, difference: { kind: differs(entries).difference, entries, isPartial, recheck } };
}

function findAgain(
  { entries: before, isPartial }: OpenDifference,
  verdict: AnswerComparison,
): { found: Found; entries: Differences; isPartial?: boolean } {
  if (verdict.kind === 'undecided') return { found: 'changed', entries: before };
  const now = verdict.kind === 'differs' ? verdict.entries : new Map<string, never>();
  const still = new Map([...now].filter(([id]) => before.has(id)));
  // The entries that differ now may have differed all along, beyond those that were kept.
  if (still.size === 0 && now.size > 0 && (isPartial || mayBePartial(now)))
    return { found: 'changed', entries: now, isPartial: mayBePartial(now) };
  if (still.size === 0) return { found: 'cleared', entries: still };
  const unchanged = new Map(
    [...still].filter(([id, { source, here }]) => {
      const then = before.get(id);
      return then?.source === source && then.here === here;
    }),
  );
  return unchanged.size === 0
    ? { found: 'changed', entries: still }
    : { found: 'unchanged', entries: unchanged };
}
