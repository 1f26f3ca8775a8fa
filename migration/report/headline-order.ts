import type { Judged } from './judge-metric.ts';
import { gravity, gravityOf } from './subjects/outcomes.ts';

/** The first pattern that matches the name of a metric decides. Other metrics are about delays, or about the migration itself. */
const gravities: readonly (readonly [names: RegExp, gravity: number])[] = [
  [/^(health:hosts|lost-sessions)$|^responses:.*:(failed|refused)$/, gravity.lockedOut],
  [/^(health:|persistent|read-your-writes|monotonic-reads)|:unknown-names$/, gravity.wrong],
  [/^latency|:slow$/, gravity.slow],
];

function gravityOfMetric({ name }: Judged): number {
  const outcome = /^subjects:.*:(.*)$/.exec(name)?.[1];
  if (outcome !== undefined) return gravityOf(outcome);
  return gravities.find(([names]) => names.test(name))?.[1] ?? gravity.late;
}

/** Sorts the metrics of a diff, whose first worse one makes the headline. Metrics that `isFirst` chooses come before all others. */
export function gravestFirst<T extends Judged>(
  metrics: readonly T[],
  isFirst: (metric: T) => boolean,
): readonly T[] {
  return metrics.toSorted(
    (a, b) => Number(isFirst(b)) - Number(isFirst(a)) || gravityOfMetric(b) - gravityOfMetric(a),
  );
}
