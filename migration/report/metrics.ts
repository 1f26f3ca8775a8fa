import { count } from '../../compat/text/format.ts';
import type { RateInterval } from './evidence/statistics.ts';
import { intervalOf, rateOf, sumOf } from './counts.ts';
import { lastingCount } from './differences.ts';
import { samplesMin } from './findings.ts';
import { ruleName } from './gates.ts';
import { judgeQuantile, judgeRate, type Judged, type Judgement } from './judge-metric.ts';
import type { Counted, Report, ReportRate } from './model.ts';
import { phasesOf } from './obstacles.ts';
import type { DiffLimits } from './thresholds.ts';
import { quantile } from './evidence/histogram.ts';

// The metrics of a diff that come from compared reads: rates with a confidence interval, and quantiles.

type Judge = (a: Report, b: Report, limits: DiffLimits, widen: number) => Judgement;
/** `cause`: the likely one if the metric is worse. Lasting differences have causes of their own. */
type Row = readonly [name: string, title: string, judge: Judge, cause?: string];
type Times = Readonly<Record<'own' | 'consul', number>>;
type RateIn = (report: Report) => ReportRate | undefined;

export function metricsOf(a: Report, b: Report, limits: DiffLimits): readonly Judged[] {
  const prefixes = prefixRows(a, b);
  const rows = isCensus(a, b)
    ? [...censusRows, ...prefixes]
    : [
        lastingRow,
        ...prefixes,
        ...otherRows.filter(([name]) => !name.startsWith('latency') || haveTimedAlike(a, b)),
      ];
  // Among many metrics, one would look worse by chance. So intervals are widened after Bonferroni, with Chernoff's bound of the
  // tail.
  const widen = Math.sqrt(2 * Math.log(rows.length / 0.05)) / 1.96;
  return rows.map(([name, title, judge, cause]) => {
    const found = judge(a, b, limits, widen);
    // Lasting differences decide the result. Few sites have enough traffic to judge every other metric too.
    const isMinor =
      found.verdict === 'unknown' && !found.isAbsent && !isCensus(a, b) && !name.startsWith('persistent');
    return { name, title, isMinor, ...found, cause: found.verdict === 'worse' ? cause : undefined };
  });
}

const lateChanges = 'changes reach the gateways late';
const oldValues = 'Consul, or a cache before it, served old values';
const busyGateway = "the gateways' machines are busier, or responses are larger";
const fallenIndexes = 'a step back, or a restore of Consul, made indexes fall';
const failingGateway = 'a gateway could not serve reads (its log says why)';

const censusRows: readonly Row[] = [
  ['persistent', 'lasting differences', exactly((row) => row.persistent)],
  [
    'first-look',
    'differences at the first look',
    exactly((row) => row.compared - row.matched - row.indeterminate),
  ],
];

const lastingRow: Row = ['persistent', 'lasting differences', judgeLasting];

const otherRows: readonly Row[] = [
  ['read-your-writes', 'own writes not read', failures((r) => r.sessions?.readYourWrites.rate), oldValues],
  [
    'monotonic-reads',
    'reads that saw an older value again',
    failures((r) => r.sessions?.monotonicReads.rate),
    oldValues,
  ],
  ['index-regressions', 'indexes that fell', rate((r) => r.sessions?.indexRegressions.rate), fallenIndexes],
  ['not-linearizable', 'histories that are not linearizable', share((r) => r.lin?.rate), oldValues],
  ['gamma', 'operations out of order (Γ)', share((r) => r.gamma?.rate), oldValues],
  ['missed-wakes', 'wakes of blocking reads that were missed', share(missedWakes), lateChanges],
  ['gateway-errors', 'reads that failed at gateways', failures(gatewayErrors), failingGateway],
  ...[50, 99].map((percent): Row => [
    `latency:p${percent}`,
    `latency of gateways, p${percent}`,
    latency(percent / 100),
    busyGateway,
  ]),
];

function missedWakes({ endpoints = [] }: Report): ReportRate {
  const wakes = endpoints.flatMap(({ wake }) => wake ?? []);
  return rateOf(sumOf(wakes, 'missed'), sumOf(wakes, 'indexSteps'));
}

function gatewayErrors({ totals: { errors, compared } }: Report): ReportRate {
  return rateOf(errors?.target ?? 0, compared + (errors?.target ?? 0));
}

function rate(of: RateIn, least: 'rateEffectMin' | 'shareEffectMin' = 'rateEffectMin'): Judge {
  return (a, b, limits, widen) =>
    judgeRate(intervalIn(of(a)), intervalIn(of(b)), { changeMin: limits[least] }, limits, widen);
}

function share(of: RateIn): Judge {
  return rate(of, 'shareEffectMin');
}

/** Failures of the first screen. Too few samples are minor only if B has no failure, and still shows what A showed. */
function failures(of: RateIn): Judge {
  return (a, b, ...rules) => {
    const [judged, x, y] = [rate(of)(a, b, ...rules), intervalIn(of(a)), intervalIn(of(b))];
    return y.hits > 0 || (x.of >= samplesMin && y.of === 0) ? { ...judged, isMinor: false } : judged;
  };
}

function exactly(hitsOf: (row: Counted) => number): Judge {
  const of = ({ totals }: Report): RateInterval => exactRate([totals], hitsOf(totals));
  return (a, b, limits, widen) => judgeRate(of(a), of(b), { changeMin: limits.rateEffectMin }, limits, widen);
}

/** A rise is no regression if Consul's own time has risen alike, as on a busy machine. */
function latency(q: number): Judge {
  return ({ histograms: a }, { histograms: b }, ...rules) => {
    const judged = judgeQuantile(a?.latency.target, b?.latency.target, q, ...rules);
    if (judged.verdict !== 'worse' || !a || !b) return judged;
    const [was, is] = [a, b].map((each) => ({
      own: quantile(each.latency.target, q) ?? 0,
      consul: quantile(each.latency.source, q) ?? 0,
    })) as [Times, Times];
    const isAlike =
      is.own - was.own <= 2 * (is.consul - was.consul) ||
      (is.consul > 1.25 * was.consul && is.own * was.consul <= 2 * is.consul * was.own);
    return isAlike ? { ...judged, verdict: 'same', why: "Consul's own time rose alike." } : judged;
  };
}

function judgeLasting(a: Report, b: Report, limits: DiffLimits, widen: number): Judgement {
  const [x, y] = [lastingRate([a.totals]), lastingRate([b.totals])];
  const judged = judgeRate(x, y, { changeMin: limits.rateEffectMin }, limits, widen);
  if (judged.verdict !== 'unknown' || lastingCount(b) > 0 || Math.min(x.of, y.of) < limits.comparisonsMin)
    return judged;
  return { ...judged, verdict: lastingCount(a) > 0 ? 'better' : 'same', why: '' };
}

function prefixRows(a: Report, b: Report): readonly Row[] {
  const nameOf = ({ kind, prefix }: Report['prefixes'][number]): string =>
    kind === 'kv' ? ruleName({ of: kind, prefix }) : kind;
  // Where only one report has a rule for a prefix, the other one counts its keys under the rule around it.
  const [was, is] = [a, b].map(({ coverage }) => new Set(coverage.prefixes));
  const rows = [...a.prefixes, ...b.prefixes].filter(
    ({ kind, prefix }) => kind !== 'kv' || was?.has(prefix) === is?.has(prefix),
  );
  const names = [...new Set(rows.map(nameOf))];
  // A single prefix would only repeat the total. With very many prefixes, only the first are judged, which are the worst.
  return (names.length < 2 ? [] : names.slice(0, 50)).map((name) => {
    const judge = belowPrefix(({ prefixes }) => prefixes.filter((row) => nameOf(row) === name));
    return [`persistent:${name}`, `lasting differences, ${name}`, judge];
  });
}

/**
 * Judges the differences below one prefix, in all of its phases. It is the same where the change that remains possible would not
 * change the whole report. With too few comparisons on both sides it is minor. With too few on one side only it counts as unknown,
 * because that side should have had data.
 */
function belowPrefix(rowsOf: (report: Report) => Report['prefixes']): Judge {
  return (a, b, limits, widen) => {
    const rateIn = (rows: Report['prefixes']): RateInterval =>
      isCensus(a, b) ? exactRate(rows, sumOf(rows, 'persistent')) : lastingRate(rows);
    const [x, y] = [rateIn(rowsOf(a)), rateIn(rowsOf(b))];
    const { rateEffectMin: changeMin, shareEffectMin, comparisonsMin } = limits;
    const least = Math.max(1, Math.min(x.of, y.of));
    const inWhole = Math.min(
      shareEffectMin,
      (changeMin * Math.min(a.totals.compared, b.totals.compared)) / least,
    );
    const judged = judgeRate(x, y, { changeMin, sameMax: Math.max(changeMin, inWhole) }, limits, widen);
    if (isCensus(a, b) || judged.verdict === 'worse' || judged.verdict === 'better') return judged;
    if (judged.verdict === 'unknown' && y.hits === 0 && least >= comparisonsMin)
      return { ...judged, verdict: x.hits > 0 ? 'better' : 'same', why: '' };
    if (Math.max(x.of, y.of) >= comparisonsMin) return judged;
    const why = `Fewer than ${count(comparisonsMin)} comparisons on both sides.`;
    return { ...judged, verdict: 'unknown', isMinor: !judged.isAbsent && y.hits === 0, why };
  };
}

/** Reads whose difference is still being re-checked do not count here: nearly all of them clear. */
function lastingRate(rows: readonly (Counted & { readonly rate?: ReportRate | undefined })[]): RateInterval {
  const own = rows.length === 1 && sumOf(rows, 'open') === 0 ? rows[0]?.rate : undefined;
  return intervalOf(own ?? rateOf(sumOf(rows, 'persistent'), sumOf(rows, 'compared')));
}

/** The rate of a comparison of all entries. It is exact, apart from entries that could not be decided. */
function exactRate(rows: readonly Counted[], hits: number): RateInterval {
  const of = sumOf(rows, 'compared');
  const part = (many: number): number => (of === 0 ? 0 : Math.min(1, many / of));
  const undecided = sumOf(rows, 'indeterminate') + sumOf(rows, 'unchecked');
  return { hits, of, rate: part(hits), low: part(hits), high: part(hits + undecided), method: 'none' };
}

/**
 * In `shadow` a gateway times look-ups in its own copy, and in `local-reads` also the whole requests that it serves, which take longer. Across that
 * step, the times of the responses are compared instead.
 */
function haveTimedAlike(a: Report, b: Report): boolean {
  const hasStep = ({ run }: Report): boolean =>
    (run.phases ?? []).some(({ phase, since }) => phase === 'local-reads' && since > run.startedAt);
  return phasesOf(a) === phasesOf(b) && !hasStep(a) && !hasStep(b);
}

function isCensus(a: Report, b: Report): boolean {
  return a.run.mode === 'sweep' && b.run.mode === 'sweep';
}

function intervalIn(found: ReportRate | undefined): RateInterval {
  return intervalOf(found ?? rateOf(0, 0));
}
