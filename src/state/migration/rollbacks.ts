import type { ReadView } from '../store.ts';
import { clientRules } from './phases.ts';
import { phaseRules } from './rules.ts';

/** A cutover that was rolled back, with the fleet's time of both steps. */
interface Rollback {
  readonly cutoverMs: number;
  readonly rollbackMs: number;
}

/** A step that gives unchanged keys other indexes at the gateways: a rollback, or `final` with the index that all older keys then show. */
export type IndexStep = Rollback | { readonly floor: number };

/** Replication has copied everything again by then, also in a large store. */
const recentMs = 600_000;

export function recentIndexSteps(view: ReadView, fleetMs: number): readonly IndexStep[] {
  // A gateway that was away shows a floor late, so floors have no age.
  const floors = phaseRules(view).flatMap(({ floor }) => (floor === undefined ? [] : { floor: floor.stamp }));
  return [...recentRollbacks(view, fleetMs), ...floors];
}

function recentRollbacks(view: ReadView, fleetMs: number): readonly Rollback[] {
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
