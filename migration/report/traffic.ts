import { count } from '../../compat/text/format.ts';
import type { Report } from './model.ts';
import type { GateLimits } from './thresholds.ts';

/** For this long a late copy counts against a step. */
export const recentMs = 600_000;
const dayMs = 86_400_000;
/** What zero of n reads leaves possible, as a number of reads (Wilson, 95 %, rounded up). */
const possibleReads = 4;

/**
 * The rate that comparisons have to stay below.
 * A small site would need weeks to show a rate of 10 ppm. At such a site the limit follows its traffic: no more than a few of a window's
 * reads may differ. That is known after one window without a difference, so no gate waits for longer than the operator has set.
 */
export function wantedRate({ totals, coverage }: Report, limits: GateLimits): number {
  const max = limits.nonTransientUpperMax ?? 1;
  const { continuousMs = 0 } = coverage;
  const spanMs = windowMsMin(limits) ?? dayMs;
  if (!limits.followTraffic || continuousMs === 0 || totals.compared === 0) return max;
  const reads = (totals.compared * spanMs) / continuousMs;
  return Math.max(max, Math.min(1, possibleReads / reads));
}

/** How long reads must have been compared; null: the thresholds do not ask. */
export function windowMsMin(limits: GateLimits): number | null {
  return limits.evidenceMs ?? limits.windowMsMin;
}

/** Whether `-evidence 30m` would be less than the window that is required. */
export function isShortenedByEvidence(requiredMs: number): boolean {
  return requiredMs > 30 * 60_000;
}

/** Whether a whole window was looked at: what its clients did not do in it they hardly do. */
export function isWindowWhole({ coverage }: Report, limits: GateLimits): boolean {
  return limits.followTraffic && (coverage.continuousMs ?? 0) >= Math.max(1, windowMsMin(limits) ?? dayMs);
}

/** Replication sees only the last of several quick writes to a key, and a contested key counts once. */
export function seenWritesText(writes: number): string {
  return `${count(writes)} seen; many writes to one key may count as one`;
}
