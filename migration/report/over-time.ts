import type { EvidencePart, TimeBucket } from './evidence/snapshot.ts';
import { ruleText } from '../../src/state/migration/commands.ts';
import type { Report } from './model.ts';
import type { RunFacts } from './run-facts.ts';
import { addCounters } from './evidence/counters.ts';
import { groupBy } from './counts.ts';

type Row = NonNullable<Report['timeline']>[number];

/** The counts of all gateways, added up by rule and span of time. The oldest come first. */
export function countsOverTime(parts: readonly EvidencePart[]): readonly Row[] {
  const buckets = parts.flatMap((part) => part.timeline);
  return groupBy(buckets, ({ of, prefix, phase, atMs, widthMs }) =>
    JSON.stringify([of, prefix, phase, atMs, widthMs]),
  )
    .map((same) => same.map(rowOf).reduce(addCounters))
    .toSorted((a, b) => (a.at < b.at ? -1 : a.at > b.at ? 1 : 0));
}

function rowOf(bucket: TimeBucket): Row {
  const { of, atMs, readYourWrites, monotonicReads, indexRegressions, ...others } = bucket;
  return {
    ...others,
    kind: of,
    at: new Date(atMs).toISOString(),
    violations: readYourWrites + monotonicReads + indexRegressions,
  };
}

/** After a longer time in which no gateway was ready to compare, the comparing of a rule counts as interrupted. */
const gapMsMax = 3_600_000;

/** For how long, up to the end, every rule has been compared without a gap. */
export function continuousMs(timeline: readonly Row[], rules: RunFacts['rules'], atMs: number): number {
  const perRule = rules.map((rule) => {
    const rows = timeline.filter((row) => row.kind === rule.of && row.prefix === rule.prefix);
    return Math.min(continuousOf(rows, atMs), Math.max(0, atMs - (rule.comparedSinceMs ?? 0)));
  });
  return perRule.length === 0 ? 0 : Math.min(...perRule);
}

function continuousOf(rows: readonly Row[], atMs: number): number {
  let since = atMs;
  for (const row of rows.toReversed()) {
    // An empty row means that a gateway was ready to compare, and no client read.
    if (row.compared === 0 && row.dropped + row.errors + row.indeterminate > 0) continue;
    const from = Date.parse(row.at);
    if (since - (from + row.widthMs) > gapMsMax) break;
    since = Math.min(since, from);
  }
  return Math.max(0, atMs - since);
}

const marksMax = 1000;

/** Marks of the evidence and of the run, the oldest first. With `scope`, steps of other rules are left out. */
export function marksOf(
  parts: readonly EvidencePart[],
  more: RunFacts['marks'],
  scope?: RunFacts['scope'],
): NonNullable<Report['marks']> {
  const all = [
    ...parts.flatMap((part) => part.marks.map((mark) => ({ ...mark, gateway: part.gateway.name }))),
    ...more,
  ];
  const own =
    scope === undefined ? '' : `${ruleText(scope.of === 'catalog' ? 'catalog' : 'kv', scope.prefix)}: `;
  return all
    .filter(({ what, detail }) => what !== 'step' || detail.startsWith(own))
    .toSorted((a, b) => a.atMs - b.atMs)
    .slice(-marksMax)
    .map(({ atMs, what, detail, gateway }) => ({ at: new Date(atMs).toISOString(), what, detail, gateway }));
}
