import { authorityOf, type PhaseRule } from '../../src/state/migration/phases.ts';

/** When the authority over a rule last moved, by the wall clock. 0: it never did. */
export function lastMoveMs(rule: PhaseRule): number {
  const steps = [rule, ...rule.history];
  for (const [i, { phase, sinceMs }] of steps.entries()) {
    const earlier = steps[i + 1];
    if (earlier !== undefined && authorityOf(earlier.phase) !== authorityOf(phase)) return sinceMs;
  }
  return 0;
}
