import { countAbove, quantile } from './evidence/histogram.ts';
import type { Judged, Judgement } from './judge-metric.ts';
import type { Report } from './model.ts';
import { msText } from './number-text.ts';
import {
  consistencyOf,
  measuresArrivals,
  quantileRange,
  rangeText,
  shareAbove,
  slowestGateway,
  type Bounded,
} from './staleness.ts';
import type { DiffLimits } from './thresholds.ts';
import type { SubjectChanges } from './subjects/subject-metrics.ts';

// The consistency of two reports, as the first metrics of their diff.

/**
 * Thresholds from 100 ms to over a minute. The share of delays above a threshold is compared with the first window's share above
 * half of it: above 200 ms now with above 100 ms then. So a small shift across a threshold does not count.
 */
const delaysMs = Array.from({ length: 20 }, (_, step) => 100 * Math.SQRT2 ** step);
/** The bounds of `slowdownOf`: a smaller factor counts as none, and a larger one is capped. */
const [slowdownMin, slowdownMax] = [1.25, 8];
/** Gateways with a shorter round trip are at one site. */
const farMs = 10;
/**
 * In `local-reads` a write is acknowledged before any gateway has stored it. A stale read that follows at once lacks it, as at a
 * follower of Consul, so the share of such reads tells how clients read. It counts only beyond this staleness.
 */
const followerMs = 50;
const measuredDifferently =
  'Staleness and delays are not compared, because releases up to 0.8 measured them differently.';

/** By how much the machines were slower in the second window: as much as both Consul's times and the gateways' have risen. */
export function slowdownOf({ histograms: a }: Report, { histograms: b }: Report): number {
  const rise = (side: 'source' | 'target', q: number): number => {
    const [x, y] = [a?.latency[side], b?.latency[side]];
    if (!x || !y || Math.min(x.count, y.count) * (1 - q) < 5) return 1;
    return (quantile(y, q) ?? 0) / (quantile(x, q) || Infinity);
  };
  const both = Math.max(...[0.5, 0.9, 0.99].map((q) => Math.min(rise('source', q), rise('target', q))));
  return both < slowdownMin ? 1 : Math.min(both, slowdownMax);
}

type Gateways = NonNullable<Report['gateways']>;

const gatewaysByName = new WeakMap<Gateways, ReadonlyMap<string, Gateways[number]>>();

function gatewayNamed(gateways: Gateways | undefined, name: string): Gateways[number] | undefined {
  if (gateways === undefined) return undefined;
  const byName =
    gatewaysByName.get(gateways) ?? new Map(gateways.toReversed().map((each) => [each.name, each]));
  gatewaysByName.set(gateways, byName);
  return byName.get(name);
}

/** After a cutover: the first report's round trip from a gateway to the farthest one that now makes changes. Otherwise 0. */
export function predictedMs(a: Report, b: Report, gateway: string): number {
  const isOwned = ({ phase }: { readonly phase: string }): boolean =>
    phase === 'cutover' || phase === 'final';
  const [were, are] = [a, b].map(({ run }) => run.phases?.filter(isOwned).length ?? 0) as [number, number];
  const [before, after] = [a, b].map(({ gateways }) => gatewayNamed(gateways, gateway)?.peers);
  const changing = new Set(
    after?.filter(({ changedAt }) => changedAt > b.run.startedAt).map(({ name }) => name),
  );
  const ms = (before ?? []).reduce(
    (most, { name, roundTripMs }) => (changing.has(name) ? Math.max(most, roundTripMs) : most),
    0,
  );
  return are > were && ms >= farMs ? ms : 0;
}

export function stalenessChangesOf(a: Report, b: Report, limits: DiffLimits): Omit<SubjectChanges, 'harmed'> {
  const [x, y] = [a.histograms?.staleness, b.histograms?.staleness];
  if (x === undefined || y === undefined) return { metrics: [], listed: [] };
  if (measuresArrivals(a) !== measuresArrivals(b)) return { metrics: [], listed: [measuredDifferently] };
  const [slowdown, effectMin] = [slowdownOf(a, b), limits.shareEffectMin];
  const isLater = (from: Bounded, to: Bounded, allowedMs = 0, riseMin = 0.05): boolean =>
    delaysMs.some(
      (ms) => riseOf(from, ms / 2, to, ms * slowdown + allowedMs) > (ms < 1000 ? riseMin : effectMin),
    );
  const byGateway = (b.gateways ?? []).flatMap(({ name, arrivals: to }) => {
    const from = gatewayNamed(a.gateways, name)?.arrivals;
    return from && to ? { name, from, to, allowedMs: predictedMs(a, b, name) } : [];
  });
  const late = byGateway.filter(({ from, to, allowedMs }) => isLater(from, to, allowedMs));
  const slowest = slowestGateway(b)?.name;
  const shown =
    late.find(({ name }) => name === slowest) ?? late[0] ?? byGateway.find(({ name }) => name === slowest);
  const allowedMs = late.length > 0 ? 0 : Math.max(0, ...byGateway.map((each) => each.allowedMs));
  const isFollower = [a, b].some(({ run }) => run.phases?.some(({ phase }) => phase === 'local-reads'));
  const leastMs = Math.max(limits.quantileEffectMsMin, isFollower ? followerMs : 0);
  const isStaler = (from: Bounded, to: Bounded, beyondMs = 0): boolean =>
    riseOf(from, 0, to, beyondMs + leastMs, 1.5 * slowdown) > effectMin;
  const cause =
    late.length > 0 && late.length < byGateway.length
      ? `${late.map(({ name }) => name).join(', ')}, or the link there, is slow (\`grapevine status\` shows who is behind)`
      : 'changes reach the gateways late';
  const p99 = (times: Bounded): string => rangeText(quantileRange(times, 0.99));
  const share = (times: Bounded): string =>
    consistencyOf(times === x ? a : b).share ?? `${countAbove(times.low, 0)} of ${times.low.count}`;
  const isOlder = isLater(x, y, allowedMs, effectMin);
  const metrics: Judged[] = [
    { name: 'first-look', title: 'stale reads', ...judge(x, y, share, isStaler(x, y, allowedMs), isStaler) },
    { name: 'staleness:p99', title: 'staleness, p99', ...judge(x, y, p99, isOlder, isLater) },
  ];
  if (shown !== undefined) {
    const title = `time until changes reach ${shown.name}, p99`;
    metrics.push({ name: 'spread', title, ...judge(shown.from, shown.to, p99, late.length > 0, isLater) });
  }
  const isLate = new Set(late);
  const moved = byGateway
    .filter((each) => each.allowedMs > 0 && !isLate.has(each))
    .filter(({ from, to, allowedMs: ms }) => isStaler(x, y) || riseOf(from, ms / 4, to, ms / 4) > 0);
  return {
    metrics: metrics.map((each) => (each.verdict === 'worse' ? { ...each, cause } : each)),
    listed: moved.map(
      (each) =>
        `The owner is now farther from ${each.name}: changes reach it after ${p99(each.to)}, as the earlier round trip of ${msText(each.allowedMs)} predicts. Its reads can be stale, and its writes slower, by that much.`,
    ),
  };
}

/** By how much the share above `toMs` is surely higher than `factor` times the share above `fromMs`. */
function riseOf(from: Bounded, fromMs: number, to: Bounded, toMs: number, factor = 1): number {
  return shareAbove(to, toMs)[0] - factor * shareAbove(from, fromMs)[1];
}

function judge(
  x: Bounded,
  y: Bounded,
  text: (times: Bounded) => string,
  isWorse: boolean,
  exceeds: (from: Bounded, to: Bounded) => boolean,
): Judgement {
  const [a = '', b = ''] = [x, y].map((times) => (times.low.count === 0 ? 'not measured' : text(times)));
  const sides = { a, b, change: `${a} before, ${b} after`, isAbsent: x.low.count + y.low.count === 0 };
  if (isWorse || exceeds(y, x)) return { ...sides, verdict: isWorse ? 'worse' : 'better' };
  const mayBeLate = ({ high }: Bounded): number => countAbove(high, 1000) / (high.count || 1);
  if (Math.min(x.low.count, y.low.count) >= 20 && mayBeLate(y) < mayBeLate(x) + 0.1)
    return { ...sides, verdict: 'same' };
  // Without a baseline, delays of seconds are still a sign of harm.
  const isMinor = shareAbove(y, 1000)[0] <= mayBeLate(x) + 0.1;
  return { ...sides, verdict: 'unknown', why: `Too little is known: ${sides.change}.`, isMinor };
}
