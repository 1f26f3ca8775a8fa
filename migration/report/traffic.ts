import type { Report } from './model.ts';
import type { GateLimits } from './thresholds.ts';

const dayMs = 86_400_000;
/** What zero of n reads leaves possible, as a number of reads (Wilson, 95 %, rounded up). */
const possibleReads = 4;

/** The rate that comparisons have to stay below. */
export interface WantedRate {
  readonly max: number;
  /** Compared reads in `spanMs`. Undefined: the limit is that of the thresholds, whatever the traffic. */
  readonly reads: number | undefined;
  /** A day, or the evidence that the operator asked for. */
  readonly spanMs: number;
}

/**
 * A small site would need weeks to show a rate of 10 ppm. There the limit follows its traffic: no more than a few of a day's reads
 * may differ. That is known after a day without a difference, and says as much to its clients.
 */
export function wantedRate({ totals, coverage }: Report, limits: GateLimits): WantedRate {
  const max = limits.nonTransientUpperMax ?? 1;
  const { continuousMs = 0 } = coverage;
  const spanMs = limits.evidenceMs ?? dayMs;
  const fixed = { max, reads: undefined, spanMs };
  if (!limits.followTraffic || continuousMs === 0 || totals.compared === 0) return fixed;
  const reads = (totals.compared * spanMs) / continuousMs;
  return possibleReads / reads > max ? { max: Math.min(1, possibleReads / reads), reads, spanMs } : fixed;
}

/** How long reads must have been compared; null: the thresholds do not ask. */
export function windowMsMin(limits: GateLimits): number | null {
  return limits.evidenceMs ?? limits.windowMsMin;
}

/** Whether a whole window was looked at: what its clients did not do in it they hardly do. */
export function isWindowWhole({ coverage }: Report, limits: GateLimits): boolean {
  return limits.followTraffic && (coverage.continuousMs ?? 0) >= Math.max(1, windowMsMin(limits) ?? dayMs);
}
