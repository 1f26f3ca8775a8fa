import { plural } from '../../compat/text/format.ts';
import { countAbove, greatestValue, quantile } from './evidence/histogram.ts';
import { wilson95 } from './evidence/intervals.ts';
import type { Report, ReportHistogram, ReportRate } from './model.ts';
import { msText, rateText } from './number-text.ts';

// The figures of consistency. All come from two measures: by how much reads were stale, and how long changes took to arrive.

/** Times of which a lower and an upper bound are known. */
export interface Bounded {
  readonly low: ReportHistogram;
  readonly high: ReportHistogram;
  readonly excess?: number | undefined;
}
type Range = readonly [low: number, high: number];

/** Earlier reports sampled a fixed set of names, and left out what they could not time. */
export function measuresArrivals({ minor = 0 }: Report): boolean {
  return minor >= 9;
}

/** How many samples of equal weight would say as much (Kish). */
export function effectiveCount({ low: { count }, excess = 0 }: Bounded): number {
  return count === 0 ? 0 : (count * count) / (count + excess);
}

/** The share of times above `ms`, at 95 %. The lower end counts the sure ones, and the upper end all that may be. */
export function shareAbove(times: Bounded, ms: number): Range {
  const n = effectiveCount(times);
  const interval = (of: ReportHistogram): Range => wilson95(n * (countAbove(of, ms) / (of.count || 1)), n);
  return [interval(times.low)[0], interval(times.high)[1]];
}

/** The share of reads that were stale by more than `byMs`. */
export function staleRate(times: NonNullable<Report['histograms']>['staleness'], byMs = 0): ReportRate {
  const of = times.exact + times.bounded;
  const value = countAbove(times.low, byMs) / (times.low.count || 1);
  const [hits, interval95] = [Math.round(value * of), shareAbove(times, byMs)];
  return {
    value,
    hits,
    of,
    wilson95: wilson95(hits, of),
    upper95: interval95[1],
    interval95,
    method: 'wilson',
  };
}

/** The range of a quantile. For a sample, it spans the ranks that the quantile may have, at 95 %. */
export function quantileRange(times: Bounded, q: number): Range {
  const n = effectiveCount(times);
  const [from, to] = times.excess && q < 1 ? wilson95(q * n, n) : [q, q];
  return [quantile(times.low, from) ?? 0, quantile(times.high, to) ?? 0];
}

/** `700 ms`, `300 ms to 2 s`, `4 s or more`. */
export function rangeText([low, high]: Range): string {
  if (high > greatestValue / 2) return low === 0 ? 'an unknown time' : `${msText(low)} or more`;
  return high - low <= Math.max(2, 0.05 * high) ? msText(high) : `${msText(low)} to ${msText(high)}`;
}

/** The gateway that 99 % of the changes reach last. Undefined: no change was timed. */
export function slowestGateway({
  gateways = [],
}: Report): { readonly name: string; readonly arrivals: Bounded } | undefined {
  const rank = (times: Bounded): number => quantileRange(times, 0.99).reduce((a, b) => a + b);
  return gateways
    .flatMap(({ name, arrivals }) => (arrivals?.low.count ? { name, arrivals } : []))
    .toSorted((a, b) => rank(b.arrivals) - rank(a.arrivals))[0];
}

/** The three figures with which every page begins. Undefined: it was not measured. */
export function consistencyOf(
  report: Report,
): Readonly<Record<'share' | 'staleness' | 'slowest', string | undefined>> {
  const [times, slowest] = [report.histograms?.staleness, slowestGateway(report)];
  const isMeasured = measuresArrivals(report) && times !== undefined && times.low.count > 0;
  const [low = 0, high = 1] = report.totals.firstLook?.interval95 ?? [];
  return {
    share: isMeasured ? [...new Set([low, high].map(rateText))].join(' to ') : undefined,
    staleness: isMeasured ? rangeText(quantileRange(times, 0.99)) : undefined,
    slowest: slowest && `${slowest.name}: ${rangeText(quantileRange(slowest.arrivals, 0.99))}`,
  };
}

export function consistencyTexts(report: Report): readonly string[] {
  const {
    totals,
    gateways = [],
    histograms,
    coverage: { sampledByName = 0 },
  } = report;
  const [{ share, staleness }, slowest] = [consistencyOf(report), slowestGateway(report)];
  const worst = histograms?.staleness.high.max
    ? ` The stalest sample was behind by ${rangeText(quantileRange(histograms.staleness, 1))}, and the 99th percentile is ${staleness}.`
    : '';
  return [
    share &&
      `With 95 % confidence, ${share} of reads were stale (${plural(totals.firstLook?.of ?? 0, 'sample')}).${worst}`,
    slowest &&
      `Changes reach the slowest gateway, ${slowest.name}, after ${rangeText(quantileRange(slowest.arrivals, 0.99))} (99th percentile of about ${plural(slowest.arrivals.low.count, 'change')}). It has lacked a write that was made elsewhere for as long as ${rangeText(quantileRange(slowest.arrivals, 1))}.`,
    !slowest &&
      measuresArrivals(report) &&
      gateways.length > 1 &&
      'No change was timed, so it is not known for how long another gateway may lack a write.',
    sampledByName > 0 &&
      `Not seen: how many of ${plural(sampledByName, 'read')} before the upgrade were stale.`,
  ].flatMap((text) => text || []);
}
