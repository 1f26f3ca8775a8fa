import { countLeading } from '../../../src/kernel/binary-search.ts';

/**
 * A histogram with a bounded relative error, after DDSketch. A value falls into bucket ⌈log γ (value)⌉, and the middle of
 * its bucket is at most 2 % off. Histograms of several gateways add up, bucket by bucket and in any order, to the one that
 * a single gateway would have counted.
 */
export interface Histogram {
  count: number;
  sum: number;
  max: number;
  /** Values below `leastValue`. */
  zero: number;
  /** Ascending by bucket. */
  buckets: [bucket: number, count: number][];
}

export const relativeError = 0.02;
const gamma = (1 + relativeError) / (1 - relativeError);
const logGamma = Math.log(gamma);
/** Smaller values count as zero. */
const leastValue = 1e-3;
/** Larger values count as this one, so that there are at most about 690 buckets. It also stands for a time without a bound. */
export const greatestValue = 1e9;

export type ReadonlyHistogram = Readonly<Omit<Histogram, 'buckets'>> & {
  readonly buckets: readonly (readonly [bucket: number, count: number])[];
};

export function emptyHistogram(): Histogram {
  return { count: 0, sum: 0, max: 0, zero: 0, buckets: [] };
}

/** Negative values, which jittering clocks give, count as zero. */
export function addValue(histogram: Histogram, value: number, many = 1): void {
  const bounded = Math.min(greatestValue, Math.max(0, value));
  histogram.count += many;
  histogram.sum += bounded * many;
  if (bounded > histogram.max) histogram.max = bounded;
  if (bounded < leastValue) histogram.zero += many;
  else addToBucket(histogram.buckets, Math.ceil(Math.log(bounded) / logGamma), many);
}

/** Adds `other` to `into`. */
export function addHistogram(into: Histogram, other: ReadonlyHistogram): void {
  into.count += other.count;
  into.sum += other.sum;
  into.max = Math.max(into.max, other.max);
  into.zero += other.zero;
  for (const [bucket, count] of other.buckets) addToBucket(into.buckets, bucket, count);
}

/** The value that a share `q` of all values, from 0 to 1, does not exceed. At most 2 % off. Undefined: empty. */
export function quantile(histogram: ReadonlyHistogram, q: number): number | undefined {
  if (histogram.count === 0) return undefined;
  const rank = Math.max(1, Math.ceil(q * histogram.count));
  let below = histogram.zero;
  if (rank <= below) return 0;
  for (const [bucket, count] of histogram.buckets) {
    below += count;
    if (rank <= below) return Math.min(histogram.max, middleOf(bucket));
  }
  return histogram.max;
}

export function countAbove({ buckets }: ReadonlyHistogram, value: number): number {
  return buckets.reduce((sum, [bucket, count]) => sum + (middleOf(bucket) > value ? count : 0), 0);
}

/** The value by which a bucket's values are estimated. */
export function middleOf(bucket: number): number {
  return (2 * gamma ** bucket) / (gamma + 1);
}

function addToBucket(buckets: [number, number][], bucket: number, count: number): void {
  const at = countLeading(buckets, ([each]) => each < bucket);
  const there = buckets[at];
  if (there !== undefined && there[0] === bucket) there[1] += count;
  else buckets.splice(at, 0, [bucket, count]);
}
