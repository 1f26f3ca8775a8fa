import { upperBound95, wilson95 } from './intervals.ts';

// Confidence intervals of rates. Random numbers come from a seed, so that equal evidence gives equal intervals.

// A report draws a million random numbers. Looking a global up for each would be slow.
const { imul, exp, log, sqrt, cos, max, min, PI } = Math;

/** Random numbers in [0, 1) that follow from a seed (mulberry32). */
export function seededChance(seed: number): () => number {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 4_294_967_296;
  };
}

/** The hits of `keys` keys, which have equally many each. */
export interface HitCluster {
  readonly hits: number;
  readonly keys: number;
}

export interface Share {
  readonly hits: number;
  readonly of: number;
}

export function shareOf({ hits, of }: Share): number {
  return of === 0 ? 0 : hits / of;
}

export interface RateInterval extends Share {
  /** 0 for an empty sample. */
  readonly rate: number;
  /** 95 %. */
  readonly low: number;
  readonly high: number;
  /** How the interval was found. */
  readonly method: 'none' | 'rule-of-three' | 'wilson' | 'bootstrap-by-key';
}

const resamples = 2_000;

/**
 * The 95 % interval of a rate whose hits cluster by key: Wilson's interval, or that of a bootstrap by key, whichever is
 * wider. Without hits the upper bound is 3/n (rule of three), and without samples it is 1.
 */
export function rateInterval(
  hits: number,
  of: number,
  clusters: readonly HitCluster[],
  seed: number,
): RateInterval {
  if (of === 0) return { hits, of, rate: 0, low: 0, high: 1, method: 'none' };
  if (hits === 0) return { hits, of, rate: 0, low: 0, high: upperBound95(0, of), method: 'rule-of-three' };
  const [low, high] = wilson95(hits, of);
  const [keyLow, keyHigh] = bootstrapByKey95(of, clusters, seed);
  const rate = hits / of;
  if (keyHigh - keyLow <= high - low) return { hits, of, rate, low, high, method: 'wilson' };
  return { hits, of, rate, low: min(keyLow, rate), high: max(keyHigh, rate), method: 'bootstrap-by-key' };
}

/**
 * Draws keys with replacement, 2000 times. With many keys, each is drawn a Poisson(1) number of times. Keys without hits only
 * add to the denominator, which is held fixed, so only the keys with hits need be known.
 */
function bootstrapByKey95(
  of: number,
  clusters: readonly HitCluster[],
  seed: number,
): readonly [low: number, high: number] {
  // Keys with equally many hits are drawn together: a sum of Poisson numbers is one.
  const keysByHits = new Map<number, number>();
  for (const { hits, keys } of clusters) {
    if (keys > 0) keysByHits.set(hits / keys, (keysByHits.get(hits / keys) ?? 0) + keys);
  }
  const chance = seededChance(seed);
  const rates = new Float64Array(resamples);
  for (let round = 0; round < resamples; round += 1) {
    let hits = 0;
    for (const [each, keys] of keysByHits) hits += each * poisson(keys, chance);
    rates[round] = min(1, hits / of);
  }
  rates.sort();
  return [rates[Math.floor(resamples * 0.025)] ?? 0, rates[Math.ceil(resamples * 0.975) - 1] ?? 1];
}

/** A random number of a Poisson distribution: by Knuth's algorithm, or as a normal one where the mean is large. */
function poisson(mean: number, chance: () => number): number {
  if (mean > 30) {
    const normal = sqrt(-2 * log(1 - chance())) * cos(2 * PI * chance());
    return max(0, Math.round(mean + normal * sqrt(mean)));
  }
  const limit = exp(-mean);
  let product = chance();
  let drawn = 0;
  while (product > limit) {
    drawn += 1;
    product *= chance();
  }
  return drawn;
}

/** The 95 % interval of the difference b − a of two rates, by Newcombe's square-and-add method. */
export function differenceInterval(a: RateInterval, b: RateInterval): readonly [low: number, high: number] {
  const difference = b.rate - a.rate;
  return [
    difference - Math.hypot(b.rate - b.low, a.high - a.rate),
    difference + Math.hypot(b.high - b.rate, a.rate - a.low),
  ];
}

/**
 * An upper bound of the chance that two samples with the same rate differ as much as these (Chernoff's, from the likelihood
 * ratio). It holds for small samples too, where the normal approximation is too hopeful.
 */
export function chanceOfRise(a: Share, b: Share): number {
  const fit = ({ hits, of }: Share): number =>
    [hits, of - hits].reduce((sum, many) => sum + (many === 0 ? 0 : many * log(many / of)), 0);
  return exp(fit({ hits: a.hits + b.hits, of: a.of + b.of }) - fit(a) - fit(b));
}

/**
 * Whether a minor share has risen only because the other requests have become fewer: there are hardly more hits, in all and for
 * each second. `lengthRatio`: the second window's length by the first's.
 */
export function isByFewerOthers(hitsBefore: number, after: Share, lengthRatio: number): boolean {
  return after.hits < after.of / 2 && after.hits < 1.5 * hitsBefore * Math.min(1, lengthRatio);
}
