import type { ReadView } from '../store.ts';
import { clientRules } from './phases.ts';
import { phaseRules } from './rules.ts';

/** A cutover that was rolled back, with the fleet's time of both steps. */
export interface Rollback {
  readonly cutoverMs: number;
  readonly rollbackMs: number;
}

/** Replication has copied everything again by then, also in a large store. */
const recentMs = 600_000;

export function recentRollbacks(view: ReadView, fleetMs: number): readonly Rollback[] {
  return clientRules(phaseRules(view)).flatMap((rule) =>
    [rule, ...rule.history].flatMap(({ phase, sinceMs }, at) => {
      const earlier = rule.history[at];
      return earlier?.phase === 'cutover' &&
        phase !== 'cutover' &&
        phase !== 'final' &&
        fleetMs - sinceMs < recentMs
        ? { cutoverMs: earlier.sinceMs, rollbackMs: sinceMs }
        : [];
    }),
  );
}
