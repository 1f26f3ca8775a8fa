import { upperBound95, wilson95 } from './evidence/intervals.ts';
import { quantile, type Histogram, type ReadonlyHistogram } from './evidence/histogram.ts';
import type { EvidenceCell } from './evidence/snapshot.ts';
import { rateInterval, type HitCluster, type RateInterval } from './evidence/statistics.ts';
import { countsByKind, sumCells, type CellSum } from './evidence/sums.ts';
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
    rate: rateOf(counts.persistent + counts.open, counts.compared, clusters(sum)),
    latency: { source: sum.latency.source, target: sum.latency.here },
  };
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

/** Lasting differences by key, for the bootstrap. Open differences have no key yet, and count as one key each. */
function clusters({ clusters: named, otherClusters: others, counts }: CellSum): readonly HitCluster[] {
  const keyless = Math.max(0, counts.persistent - sumOf([...named, others], 'persistent')) + counts.open;
  return [
    ...named.map(({ persistent }) => ({ hits: persistent, keys: 1 })),
    { hits: others.persistent, keys: Math.min(others.keys, others.persistent) },
    { hits: keyless, keys: keyless },
  ].filter(({ hits }) => hits > 0);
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

/** A rate of a report as an interval, for comparing it with another one. */
export function intervalOf(rate: ReportRate): RateInterval {
  const [low, high] = rate.interval95 ?? [rate.wilson95[0], rate.upper95];
  return { hits: rate.hits ?? 0, of: rate.of ?? 0, rate: rate.value, low, high, method: 'wilson' };
}
