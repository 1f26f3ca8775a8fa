import { upperBound95, wilson95 } from './evidence/intervals.ts';
import { quantile, type Histogram, type ReadonlyHistogram } from './evidence/histogram.ts';
import type { EvidenceCell } from './evidence/snapshot.ts';
import { rateInterval, type HitCluster } from './evidence/statistics.ts';
import { clustersOf, countsByKind, sumCells, type CellSum } from './evidence/sums.ts';
import type { Counted, ReportQuantiles, ReportRate } from './model.ts';

/** Seed of the bootstrap, fixed so that equal evidence gives an equal report. */
const seed = 20_261_122;

export interface CountedCells {
  readonly sum: CellSum;
  readonly counted: Counted;
  readonly rate: ReportRate;
  readonly latency: { readonly source: Histogram; readonly target: Histogram };
}

/** Adds cells up, in the words of a report. */
export function countedOf(cells: readonly EvidenceCell[]): CountedCells {
  const sum = sumCells(cells);
  const { sourceErrors, hereErrors, ...counts } = sum.counts;
  return {
    sum,
    counted: {
      ...counts,
      unchecked: 0,
      errors: { source: sourceErrors, target: hereErrors },
      byKind: countsByKind(sum, 'persistent'),
      transientByKind: countsByKind(sum, 'transient'),
      longestOpenMs: sum.longestOpenMs,
    },
    rate: rateOf(
      counts.persistent + counts.open,
      counts.compared,
      clusters(sum, 'persistent', counts.persistent),
    ),
    latency: { source: sum.latency.source, target: sum.latency.here },
  };
}

/** The rate of comparisons that differed at the first look. */
export function firstLookOf({ sum }: CountedCells): ReportRate {
  const { persistent, transient, open, compared } = sum.counts;
  return rateOf(persistent + transient + open, compared, clusters(sum, 'all', persistent + transient));
}

export function rateOf(hits: number, of: number, byKey?: readonly HitCluster[]): ReportRate {
  const bounded = Math.min(hits, of);
  const interval = rateInterval(bounded, of, byKey ?? [], seed);
  const [low, high] = wilson95(bounded, of);
  return {
    value: interval.rate,
    wilson95: [low, high],
    upper95: upperBound95(bounded, of),
    hits: bounded,
    of,
    interval95: [interval.low, interval.high],
    method: interval.method,
  };
}

/**
 * Differences by key, for the bootstrap. Keys with equally many differences are taken together: that gives the same interval,
 * much faster. Open differences have no key yet, and count as one key each.
 */
function clusters(sum: CellSum, of: 'persistent' | 'all', settled: number): readonly HitCluster[] {
  const byHits = new Map<number, HitCluster>();
  let named = 0;
  for (const { hits, keys } of clustersOf(sum, of)) {
    const each = hits / keys;
    const known = byHits.get(each) ?? { hits: 0, keys: 0 };
    byHits.set(each, { hits: known.hits + hits, keys: known.keys + keys });
    named += hits;
  }
  const keyless = Math.max(0, settled - named) + sum.counts.open;
  return keyless > 0 ? [...byHits.values(), { hits: keyless, keys: keyless }] : [...byHits.values()];
}

export function quantilesOf(histogram: ReadonlyHistogram): ReportQuantiles {
  const at = (q: number): number | null => quantile(histogram, q) ?? null;
  return {
    n: histogram.count,
    p50: at(0.5),
    p90: at(0.9),
    p99: at(0.99),
    p999: at(0.999),
    max: histogram.count === 0 ? null : histogram.max,
  };
}

/** Groups items by a key, in the order in which the keys come up. */
export function groupBy<T>(
  items: readonly T[],
  keyOf: (item: T) => string,
): readonly (readonly [T, ...T[]])[] {
  return [...Map.groupBy(items, keyOf).values()] as [T, ...T[]][];
}

export function sumOf<Name extends string>(
  rows: readonly { readonly [Field in Name]?: number | undefined }[],
  name: Name,
): number {
  return rows.reduce((sum, row) => sum + (row[name] ?? 0), 0);
}
