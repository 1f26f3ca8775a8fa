import { authorityOf, type PhaseRule } from '../../src/state/migration/phases.ts';

/** The wall-clock time of the rule's last cutover or rollback. 0: there was none. */
export function lastMoveMs(rule: PhaseRule): number {
  const steps = [rule, ...rule.history];
  for (const [i, { phase, sinceMs }] of steps.entries()) {
    const earlier = steps[i + 1];
    if (earlier !== undefined && authorityOf(earlier.phase) !== authorityOf(phase)) return sinceMs;
  }
  return 0;
}
