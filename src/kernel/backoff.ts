export interface BackoffLimits {
  readonly firstMs: number;
  readonly ceilingMs: number;
}

/**
 * Exponential backoff: the wait before a retry, with attempts counted from 0. With a `chance` in [0, 1) the upper half of the wait
 * is random, so that those who failed together do not retry together.
 */
export function backoffMs(attempt: number, limits: BackoffLimits, chance = 1): number {
  const span = Math.min(limits.ceilingMs, limits.firstMs * 2 ** attempt);
  return Math.round(span / 2 + (span / 2) * chance);
}
