import { count } from '../../compat/text/format.ts';
import type { Judged } from './judge-metric.ts';
import type { Report } from './model.ts';
import { msText, rateText } from './number-text.ts';
import { quantile } from './evidence/histogram.ts';
import { slowConsul } from './response-metrics.ts';
import { unlistedFailures } from './responses.ts';
import { slowdownOf } from './staleness-metrics.ts';

// The metrics of a diff that have no useful confidence interval: counts and times from the operation of the migration.
// Only a large change counts, so that two clean windows do not differ by chance.

interface Figure {
  readonly name: string;
  readonly title: string;
  readonly of: (report: Report) => number | null | undefined;
  readonly text: (value: number) => string;
  /** A figure has changed if it differs by at least this much, and by at least the factor `timesMin`. */
  readonly changeMin: number;
  /** If omitted: a rise means less evidence, and no harm. The figure is then unknown, and never better or worse. */
  readonly cause?: string | ((after: Report) => string);
}

const timesMin = 3;
/** A figure that has risen by this factor is no longer the same, although it is not surely worse. */
const doubtfulTimesMin = 1.5;
/** A share that rests on fewer reads than this is not judged. */
const readsMin = 100;

/** The figures, in the order in which they explain each other: a slow link causes lag. */
const figures: readonly Figure[] = [
  {
    name: 'absent-gateways',
    title: 'gateways that gave no evidence',
    of: ({ coverage }) => coverage.absent?.length,
    text: count,
    changeMin: 1,
    cause: ({ coverage }) => `a gateway is down or cut off (${coverage.absent?.join(', ')})`,
  },
  {
    name: 'copy-troubles',
    title: 'rules whose replication has a problem',
    of: ({ operations }) => operations?.copyTroubles?.length,
    text: count,
    changeMin: 1,
    cause: ({ operations }) => `replication has a problem (${operations?.copyTroubles?.[0]})`,
  },
  {
    name: 'failed-requests',
    title: 'requests that got an error from a gateway',
    of: unlistedFailures,
    text: count,
    changeMin: 1,
    cause: 'the gateways could not reach Consul, or were overloaded',
  },
  {
    name: 'source-latency',
    title: 'latency of Consul, p50',
    of: ({ histograms }) => {
      const latency = histograms?.latency.source;
      return latency === undefined || latency.count < readsMin ? null : quantile(latency, 0.5);
    },
    text: msText,
    changeMin: 50,
    cause: slowConsul,
  },
  {
    name: 'bypass-writes',
    title: 'writes that bypass the gateways',
    of: ({ operations }) => operations?.bypassWrites,
    text: count,
    changeMin: 1,
    cause: 'clients write to Consul directly (`grapevine migrate status` names the keys)',
  },
  {
    name: 'unsupported-calls',
    title: 'calls of endpoints that the gateways refuse',
    of: ({ operations }) => operations?.unsupportedCalls,
    text: count,
    changeMin: 1,
    cause: 'clients use endpoints that the gateways do not have (`grapevine migrate plan` names them)',
  },
  {
    name: 'tail-lag',
    title: 'replication lag, p99',
    of: ({ operations }) => operations?.tailLagP99Ms,
    text: msText,
    changeMin: 2000,
    cause: 'replication from Consul is late',
  },
  {
    // A write that bypassed the gateways has no exact time, so a read that lacks it is often only possibly stale.
    name: 'brief-differences',
    title: 'share of reads that differed briefly',
    of: ({ totals }) => (totals.compared < readsMin ? null : totals.transient / totals.compared),
    text: rateText,
    changeMin: 0.05,
    cause: 'replication from Consul is late',
  },
  {
    name: 'uncompared',
    title: 'share of distinct requests that were not compared',
    of: uncompared('requests', readsMin),
    text: rateText,
    changeMin: 0.25,
    cause: 'the gateways are too busy to compare',
  },
  {
    name: 'uncompared-clients',
    title: 'share of clients that were not compared',
    of: uncompared('clients', 5),
    text: rateText,
    changeMin: 0.25,
  },
  {
    name: 'uncompared-keys',
    title: 'share of keys that were not compared',
    of: uncompared('keys', readsMin),
    text: rateText,
    changeMin: 0.25,
  },
];

export function harmMetricsOf(a: Report, b: Report): readonly Judged[] {
  const hasRates = b.responses !== undefined && unlistedFailures(b) === 0;
  // The share of a random sample falls as a site gets busier, which is no sign of harm.
  const isThinned = ({ run, coverage: { reads = 0, sampled = 0, busy = 0 } }: Report): boolean =>
    run.sampling.kind === 'random' && run.sampling.percent === 100 && sampled + busy < 0.9 * reads;
  const isSampledAlike =
    a.run.sampling.kind === b.run.sampling.kind &&
    ![a, b].some((each) => isThinned(each) || each.coverage.sampledByName);
  return figures
    .filter(({ name }) => isSampledAlike || !name.startsWith('uncompared'))
    .filter(({ name }) => name !== 'failed-requests' || !hasRates)
    .map((figure) => judgeFigure(figure, a, b));
}

function uncompared(what: 'requests' | 'clients' | 'keys', seenMin: number): Figure['of'] {
  return ({ coverage }) => {
    const share = coverage.shares?.[what];
    return share === undefined || share.seen < seenMin ? null : 1 - share.compared / share.seen;
  };
}

function judgeFigure({ name, title, of, text, changeMin, cause }: Figure, a: Report, b: Report): Judged {
  const [x, y] = [of(a) ?? null, of(b) ?? null];
  const shown = (value: number | null): string => (value === null ? 'not measured' : text(value));
  const isAbsent = x === null && y === null;
  const shared = { name, title, a: shown(x), b: shown(y), isAbsent };
  if (x === null || y === null) {
    const why = isAbsent ? 'Not measured.' : `Not measured ${x === null ? 'before' : 'after'}.`;
    // A figure that is too small to be worse than any other cannot hide a regression.
    return { ...shared, verdict: 'unknown', change: '', why, isMinor: y !== null && y < changeMin };
  }
  const isAbove = (high: number, low: number, times = timesMin): boolean =>
    high - low >= changeMin && high >= times * low;
  const judged = { ...shared, change: `${text(x)} before, ${text(y)} after` };
  const usual = text === msText ? x * slowdownOf(a, b) : x;
  if (cause !== undefined && isAbove(y, usual))
    return { ...judged, verdict: 'worse', cause: typeof cause === 'string' ? cause : cause(b) };
  if (isAbove(y, usual, doubtfulTimesMin))
    return { ...judged, verdict: 'unknown', hasRisen: true, why: `It rose from ${text(x)} to ${text(y)}.` };
  return { ...judged, verdict: cause !== undefined && isAbove(x, y) ? 'better' : 'same' };
}
