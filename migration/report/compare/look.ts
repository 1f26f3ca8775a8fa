import { nextRecheck, startRecheck, type Recheck, type RecheckStep } from '../rules/recheck.ts';
import { isSame, mismatchOf, type MismatchKind, type SideEntry } from './entries.ts';

/** One look at one entry: at Consul, then at the target gateway, then at Consul again. */
export type Look = {
  readonly before: SideEntry | undefined;
  readonly target: SideEntry | undefined;
  readonly after: SideEntry | undefined;
};

export type LookResult =
  | { readonly kind: 'equal' }
  /** Consul changed between its two readings, and the target agrees with neither. */
  | { readonly kind: 'moving' }
  | { readonly kind: 'differs'; readonly mismatch: MismatchKind };

/** The target may agree with either reading of Consul. */
export function judgeLook(look: Look): LookResult {
  const mismatch = mismatchOf(look.after, look.target);
  if (mismatch === null || mismatchOf(look.before, look.target) === null) return { kind: 'equal' };
  return isSame(look.before, look.after) ? { kind: 'differs', mismatch } : { kind: 'moving' };
}

/** An entry that differed, as both sides had it at the latest look that found it so. */
export type Difference = {
  readonly kind: MismatchKind;
  readonly source: SideEntry | undefined;
  readonly target: SideEntry | undefined;
  readonly recheck: Recheck;
};

export function differenceOf(look: Look, nowMs: number, delaysMs: readonly number[]): Difference {
  const kind = mismatchOf(look.after, look.target) ?? 'value';
  return { kind, source: look.after, target: look.target, recheck: startRecheck(nowMs, delaysMs) };
}

/** Updates a difference with the result of another look. A difference that has cleared keeps the values from when it differed. */
export function lookAgain(
  difference: Difference,
  look: Look,
  nowMs: number,
  delaysMs: readonly number[],
): Omit<RecheckStep, 'recheck'> & { readonly difference: Difference } {
  const result = judgeLook(look);
  const isUnchanged =
    result.kind === 'differs' &&
    isSame(difference.source, look.after) &&
    isSame(difference.target, look.target);
  const found = result.kind === 'equal' ? 'cleared' : isUnchanged ? 'unchanged' : 'changed';
  const { outcome, openMs, recheck } = nextRecheck(difference.recheck, found, nowMs, delaysMs);
  if (outcome === 'transient') return { outcome, openMs, difference };
  const kind = mismatchOf(look.after, look.target) ?? difference.kind;
  return { outcome, openMs, difference: { kind, source: look.after, target: look.target, recheck } };
}
