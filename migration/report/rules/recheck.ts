/**
 * A difference that is looked at again, round by round. It is persistent only when it survives all rounds while neither
 * side changes: a change starts the rounds anew. Times are milliseconds of any one clock.
 */
export interface Recheck {
  /** When the difference was first seen. */
  readonly openSinceMs: number;
  /** The round that comes next, from 0 on, and when it is due. */
  readonly round: number;
  readonly dueMs: number;
  /** How often both sides were read. */
  readonly looks: number;
  /** How often a change started the rounds anew. */
  readonly resets: number;
}

/** What a look found: no difference any more, or the same one, or one of which a side has changed. */
export type Found = 'cleared' | 'unchanged' | 'changed';

export interface RecheckStep {
  /** `again`: another round is due. `indeterminate`: the sides changed too often to tell. */
  readonly outcome: 'again' | 'transient' | 'persistent' | 'indeterminate';
  readonly openMs: number;
  readonly recheck: Recheck;
}

/** How often the rounds may start anew before a difference is given up as indeterminate. */
export const resetsMax = 5;

/** `delaysMs`: when each round is due, counted from the first look. */
export function startRecheck(nowMs: number, delaysMs: readonly number[]): Recheck {
  return { openSinceMs: nowMs, round: 0, dueMs: nowMs + (delaysMs[0] ?? 0), looks: 1, resets: 0 };
}

/** If the next look is the last one, since when both sides are unchanged at the latest. */
export function lastLookSinceMs({ round, dueMs }: Recheck, delaysMs: readonly number[]): number | undefined {
  return round === delaysMs.length - 1 ? dueMs - (delaysMs[round] ?? 0) : undefined;
}

export function nextRecheck(
  recheck: Recheck,
  found: Found,
  nowMs: number,
  delaysMs: readonly number[],
): RecheckStep {
  const openMs = nowMs - recheck.openSinceMs;
  const seen = { ...recheck, looks: recheck.looks + 1 };
  if (found === 'cleared') return { outcome: 'transient', openMs, recheck: seen };
  if (found === 'changed') {
    const resets = recheck.resets + 1;
    const restarted = { ...seen, resets, round: 0, dueMs: nowMs + (delaysMs[0] ?? 0) };
    return { outcome: resets > resetsMax ? 'indeterminate' : 'again', openMs, recheck: restarted };
  }
  const round = recheck.round + 1;
  const delayMs = delaysMs[round];
  if (delayMs === undefined) return { outcome: 'persistent', openMs, recheck: seen };
  // A look that came late moves the next one, so that two looks are never closer than the delays say.
  const waitMs = Math.max(0, delayMs - (delaysMs[recheck.round] ?? 0));
  return { outcome: 'again', openMs, recheck: { ...seen, round, dueMs: nowMs + waitMs } };
}
