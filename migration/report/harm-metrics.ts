import { count } from '../../compat/cli/terminal/format.ts';
import type { Metric, MetricVerdict } from './judge-metric.ts';
import type { Report, ReportHistogram } from './model.ts';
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
  readonly cause: string;
}

const timesMin = 3;
/** A share of fewer reads is not judged. */
const readsMin = 100;

/** In the order in which they explain each other: a slow link causes lag, and lag causes brief differences. */
const figures: readonly Figure[] = [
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
];

/** These gates turn red with time, or until a command is run. That says nothing about what clients get. */
const chores: ReadonlySet<string> = new Set(['age', 'rehearsed', 'sweep']);

export function harmMetricsOf(a: Report, b: Report): readonly Metric[] {
  return [...figures.map((figure) => judgeFigure(figure, a, b)), ...changedGates(a, b)];
}

/** The likely cause of what is worse. Undefined: these metrics do not tell. */
export function causeOf(metrics: readonly Metric[]): string | undefined {
  return figures.find(({ name }) => metrics.some((each) => each.name === name && each.verdict === 'worse'))
    ?.cause;
}

function judgeFigure({ name, title, of, text, changeMin }: Figure, a: Report, b: Report): Metric {
  const [x, y] = [of(a) ?? null, of(b) ?? null];
  const shown = (value: number | null): string => (value === null ? 'not measured' : text(value));
  const isAbsent = x === null && y === null;
  const shared = { name, title, a: shown(x), b: shown(y), isAbsent };
  if (x === null || y === null) {
    const why = isAbsent ? 'Not measured.' : 'Measured in one only.';
    return { ...shared, verdict: 'unknown', change: '', why, isMinor: !isAbsent };
  }
  const isAbove = (high: number, low: number): boolean => high - low >= changeMin && high >= timesMin * low;
  const verdict: MetricVerdict = isAbove(y, x) ? 'worse' : isAbove(x, y) ? 'better' : 'same';
  return { ...shared, verdict, change: `${text(x)} before, ${text(y)} after`, why: '', isMinor: false };
}

function changedGates(a: Report, b: Report): readonly Metric[] {
  return (b.gate ?? []).flatMap((after): readonly Metric[] => {
    const before = a.gate?.find(({ name }) => name === after.name);
    const change = `${before?.state} before, ${after.state} after`;
    const isWorse = before?.state === 'green' && after.state === 'red';
    const isBetter = before?.state === 'red' && after.state === 'green';
    if (before === undefined || chores.has(after.name) || !(isWorse || isBetter)) return [];
    const named = { name: `gate:${after.name}`, title: `gate report-${after.name}`, change, why: '' };
    const sides = { a: before.observed, b: after.observed, isAbsent: false, isMinor: false };
    return [{ ...named, ...sides, verdict: isWorse ? 'worse' : 'better' }];
  });
}

function medianOf(histogram: ReportHistogram): number | null {
  return (
    quantile({ ...histogram, buckets: histogram.buckets.map(([bucket, many]) => [bucket, many]) }, 0.5) ??
    null
  );
}
