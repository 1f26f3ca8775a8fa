import { count } from '../../compat/text/format.ts';
import { quantile } from './evidence/histogram.ts';
import { differenceInterval, type RateInterval } from './evidence/statistics.ts';
import type { ReportHistogram } from './model.ts';
import { hitsText, msText } from './number-text.ts';
import type { DiffLimits } from './thresholds.ts';

// Judges whether a metric of report B is better than that of report A, the same, worse, or unknown.

export type MetricVerdict = 'better' | 'same' | 'worse' | 'unknown';

export type Metric = {
  readonly name: string;
  readonly title: string;
  readonly verdict: MetricVerdict;
  readonly a: string;
  readonly b: string;
  /** Both sides in a few words. */
  readonly change: string;
  readonly why: string;
  /** The likely cause of a metric that is worse, where the metric tells one. */
  readonly cause?: string | undefined;
  /** It is unknown because it has risen, but not enough to be worse. */
  readonly hasRisen?: boolean;
  /** Neither report measured it. */
  readonly isAbsent: boolean;
  /** It could not be judged, and shows no sign of harm. The exit code stays 0, but the text says neither SAME nor BETTER. */
  readonly isMinor: boolean;
};

/** What a judge says of a metric. If omitted: `why` is empty, and the metric is neither absent nor minor. */
export type Judged = Omit<Metric, 'why' | 'isAbsent' | 'isMinor'> & Partial<Metric>;
export type Judgement = Omit<Judged, 'name' | 'title'>;

export interface RateRules {
  /** A smaller change of a rate does not count. */
  readonly changeMin: number;
  /** A rate is the same where its change is known as exactly as this. If omitted: `changeMin`. */
  readonly sameMax?: number;
}

/** `widen`: by how much intervals are wider where many metrics are judged at once. */
export function judgeRate(
  a: RateInterval,
  b: RateInterval,
  { changeMin, sameMax = changeMin }: RateRules,
  limits: DiffLimits,
  widen: number,
): Judgement {
  const sides = { a: rateShown(a), b: rateShown(b), isAbsent: a.of === 0 && b.of === 0 };
  // A comparison of all entries (method `none`) that found no entries is a result.
  const isMissing = a.of === 0 || b.of === 0;
  if (isMissing && (sides.isAbsent || a.method !== 'none')) return unmeasured(sides);
  const change = b.rate - a.rate;
  const [low, high] = differenceInterval(a, b);
  const side = ({ hits, of }: RateInterval): string => `${count(hits)} of ${count(of)}`;
  const judged = { ...sides, change: `${side(a)} before, ${side(b)} after` };
  // The interval that holds for all metrics together.
  const [lowest, highest] = [change - (change - low) * widen, change + (high - change) * widen];
  if (lowest > 0 && change >= changeMin) return { ...judged, verdict: 'worse' };
  if (highest < 0 && -change >= changeMin) return { ...judged, verdict: 'better' };
  const reach = Math.max(high - change, change - low);
  const wanted = Math.max(sameMax, limits.rateToleranceMax * Math.max(a.rate, b.rate));
  if (reach <= wanted) return { ...judged, verdict: 'same' };
  if (a.method === 'none') return { ...judged, verdict: 'unknown', why: 'Not all could be decided.' };
  const short = Math.min(a.of, b.of);
  if (a.hits + b.hits === 0 && short >= limits.comparisonsMin) return { ...judged, verdict: 'same' };
  // The width of an interval falls with the square root of the samples.
  const needed = a.hits + b.hits === 0 ? limits.comparisonsMin : short * Math.min(1e6, (reach / wanted) ** 2);
  const why = `Not enough data: ${count(short)} of about ${count(Math.ceil(needed))} samples.`;
  return { ...judged, verdict: 'unknown', why };
}

function unmeasured(sides: Pick<Metric, 'a' | 'b' | 'isAbsent'>): Judgement {
  return {
    ...sides,
    verdict: 'unknown',
    change: '',
    why: sides.isAbsent ? 'Not measured.' : 'Measured in one only.',
  };
}

function rateShown(rate: RateInterval): string {
  if (rate.of === 0 && rate.method === 'none' && rate.high === 0) return 'none there';
  if (rate.of > 0 && rate.low === rate.high) return `${count(rate.hits)} of ${count(rate.of)}`;
  return rate.of === 0 ? 'not measured' : hitsText(rate.hits, rate.of, rate.low, rate.high);
}

/** A quantile with fewer values beyond it is not known well enough to be judged. */
const beyondMin = 20;

export function judgeQuantile(
  a: ReportHistogram | undefined,
  b: ReportHistogram | undefined,
  q: number,
  limits: DiffLimits,
  widen: number,
): Judgement {
  const [x, y] = [quantileRange(a, q, widen), quantileRange(b, q, widen)];
  const shown = (range: QuantileRange): string =>
    range === undefined
      ? 'not measured'
      : `${msText(range.at)} (${msText(range.low)} to ${msText(range.high)})`;
  const sides = { a: shown(x), b: shown(y), isAbsent: x === undefined && y === undefined };
  if (x === undefined || y === undefined) return unmeasured(sides);
  const change = y.at - x.at;
  const judged = { ...sides, change: `${msText(x.at)} before, ${msText(y.at)} after` };
  if (Math.min(x.n, y.n) * (1 - q) < beyondMin)
    return { ...judged, verdict: 'unknown', why: `Fewer than ${beyondMin} values beyond it.` };
  const isNear =
    Math.abs(change) <= limits.quantileEffectMsMin ||
    Math.abs(change) <= limits.quantileTolerance * Math.max(x.at, y.at);
  if (isNear) return { ...judged, verdict: 'same' };
  if (y.low > x.high) return { ...judged, verdict: 'worse' };
  if (y.high < x.low) return { ...judged, verdict: 'better' };
  return { ...judged, verdict: 'unknown', why: 'The intervals overlap: more values are needed.' };
}

type QuantileRange = { at: number; low: number; high: number; n: number } | undefined;

/** A quantile with its 95 % interval, by the quantiles that its rank may be confused with. */
function quantileRange(histogram: ReportHistogram | undefined, q: number, widen: number): QuantileRange {
  if (histogram === undefined || histogram.count === 0) return undefined;
  const reach = 1.96 * widen * Math.sqrt((q * (1 - q)) / histogram.count);
  const at = (share: number): number => quantile(histogram, Math.min(1, Math.max(0, share))) ?? 0;
  return { at: at(q), low: at(q - reach), high: at(q + reach), n: histogram.count };
}
