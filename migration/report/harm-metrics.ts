import { count } from '../../compat/cli/terminal/format.ts';
import type { Metric } from './judge-metric.ts';
import { spreadOf } from './findings.ts';
import type { Gate, Report, ReportHistogram } from './model.ts';
import { msText, rateText } from './number-text.ts';
import { quantile } from './evidence/histogram.ts';

// The metrics of a diff that have no useful confidence interval: counts and times from the operation of the migration, and the
// gates. Only a large change counts, so that two clean windows do not differ by chance.

interface Figure {
  readonly name: string;
  readonly title: string;
  readonly of: (report: Report) => number | null | undefined;
  readonly text: (value: number) => string;
  /** A figure has changed if it differs by at least this much, and by at least the factor `timesMin`. */
  readonly changeMin: number;
  readonly cause: string | ((after: Report) => string);
}

const timesMin = 3;
/** A share of fewer reads is not judged. */
const readsMin = 100;

/** In the order in which they explain each other: a slow link causes lag, and lag causes brief differences. */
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
    of: ({ coverage }) => coverage.failed,
    text: count,
    changeMin: 1,
    cause: 'the gateways could not reach Consul, or were overloaded',
  },
  {
    name: 'across-gateways',
    title: 'test requests that failed from server to server',
    of: ({ sessions }) =>
      sessions?.acrossGateways &&
      sessions.acrossGateways.reads.violations + sessions.acrossGateways.cas.violations,
    text: count,
    changeMin: 1,
    cause: 'the servers of a group do not reach each other in time',
  },
  {
    name: 'source-latency',
    title: 'latency of Consul, p50',
    of: ({ histograms }) => {
      const latency = histograms?.latency.source;
      return latency === undefined || latency.count < readsMin ? null : medianOf(latency);
    },
    text: msText,
    changeMin: 50,
    cause: 'Consul, or the link to it, is slow',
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
    name: 'brief-differences',
    title: 'share of reads that differed briefly',
    of: ({ totals }) =>
      totals.compared < readsMin ? null : (totals.transient + (totals.open ?? 0)) / totals.compared,
    text: rateText,
    changeMin: 0.05,
    cause: 'replication from Consul is late',
  },
  {
    name: 'spread',
    title: 'time until changes reach all gateways, p99',
    // Changes that never arrived were watched for a minute.
    of: (report) => spreadOf(report) && Math.min(60_000, spreadOf(report)?.withinMs ?? 0),
    text: msText,
    changeMin: 2000,
    cause: 'a gateway, or a link between gateways, is slow',
  },
  {
    name: 'uncompared',
    title: 'share of distinct requests that were not compared',
    of: ({ coverage: { shares } }) =>
      shares?.requests === undefined || shares.requests.seen < readsMin
        ? null
        : 1 - shares.requests.compared / shares.requests.seen,
    text: rateText,
    changeMin: 0.25,
    cause: 'the gateways are too busy to compare, or clients read keys that are not sampled',
  },
];

/** These gates follow the clock, or wait for a command. That says nothing about what clients get. */
const chores: ReadonlySet<string> = new Set(['age', 'rehearsed', 'sweep', 'window']);

/** These gates are unknown in a short window, and their figures are judged as rates or quantiles all the same. */
const judgedAsRates: ReadonlySet<string> = new Set(['persistent', 'non-transient', 'sessions', 'staleness']);

/** The likely cause of a gate that turns red, where no figure names one. */
const causesOfGates: Readonly<Record<string, string>> = {
  access: "Consul and the gateways give this client's token different permissions",
  dropped: 'responses are too large to compare, or more reads are sampled than the request limit allows',
  noise: "Consul's servers disagree with each other",
  'held-locks': 'clients hold more locks',
  'repair-oldest': 'writes at Consul had an unknown outcome',
  'repair-queue': 'writes at Consul had an unknown outcome',
  'same-term': 'a gateway has missed a step',
  sessions: 'reads were served by a replica that was behind',
  staleness: 'changes reach the gateways late',
};

export function harmMetricsOf(a: Report, b: Report): readonly Metric[] {
  const gates = (b.gate ?? []).filter(({ name, state }) => !chores.has(name) && state !== 'off');
  return [
    ...figures.map((figure) => judgeFigure(figure, a, b)),
    ...gates.map((gate) =>
      judgeGate(
        a.gate?.find(({ name }) => name === gate.name),
        gate,
      ),
    ),
  ];
}

function judgeFigure({ name, title, of, text, changeMin, cause }: Figure, a: Report, b: Report): Metric {
  const [x, y] = [of(a) ?? null, of(b) ?? null];
  const shown = (value: number | null): string => (value === null ? 'not measured' : text(value));
  const isAbsent = x === null && y === null;
  const shared = { name, title, a: shown(x), b: shown(y), isAbsent };
  if (x === null || y === null) {
    const why = isAbsent ? 'Not measured.' : `Not measured ${x === null ? 'before' : 'after'}.`;
    // A figure that is too small to be worse than any other cannot hide a regression.
    return { ...shared, verdict: 'unknown', change: '', why, isMinor: y !== null && y < changeMin };
  }
  const isAbove = (high: number, low: number): boolean => high - low >= changeMin && high >= timesMin * low;
  const judged = { ...shared, change: `${text(x)} before, ${text(y)} after`, why: '', isMinor: false };
  if (!isAbove(y, x)) return { ...judged, verdict: isAbove(x, y) ? 'better' : 'same' };
  return { ...judged, verdict: 'worse', cause: typeof cause === 'string' ? cause : cause(b) };
}

/** `before`: undefined in a report of a release that lacks the gate. */
function judgeGate(before: Gate | undefined, { name, state, observed }: Gate): Metric {
  const was = before === undefined || before.state === 'off' ? 'absent' : before.state;
  const change = `${was} before, ${state} after`;
  const named = { name: `gate:${name}`, title: `gate report-${name}`, change, why: '' };
  const judged = { ...named, a: was, b: `${state} (${observed})`, isAbsent: false, isMinor: false };
  if (state === 'red' && (was === 'green' || was === 'unknown')) {
    const cause = Object.hasOwn(causesOfGates, name) ? causesOfGates[name] : undefined;
    return { ...judged, verdict: 'worse', ...(cause !== undefined && { cause }) };
  }
  if (state === 'green' && was === 'red') return { ...judged, verdict: 'better' };
  if (state === was && state !== 'unknown') return { ...judged, verdict: 'same' };
  const isMinor =
    state === 'green' || (state === 'unknown' && (was === 'unknown' || judgedAsRates.has(name)));
  return { ...judged, verdict: 'unknown', why: `It was ${change}.`, isMinor };
}

function medianOf(histogram: ReportHistogram): number | null {
  return (
    quantile({ ...histogram, buckets: histogram.buckets.map(([bucket, many]) => [bucket, many]) }, 0.5) ??
    null
  );
}
