import { count } from '../../compat/text/format.ts';
import type { RateInterval } from './evidence/statistics.ts';
import { intervalOf } from './build.ts';
import { rateOf, sumOf } from './counts.ts';
import { lastingCount } from './differences.ts';
import { samplesMin } from './findings.ts';
import { ruleName } from './gates.ts';
import { judgeQuantile, judgeRate, type Judged, type Judgement } from './judge-metric.ts';
import type { Counted, Report, ReportHistogram, ReportRate } from './model.ts';
import { msText } from './number-text.ts';
import { phasesOf } from './obstacles.ts';
import type { DiffLimits } from './thresholds.ts';

// The metrics of a diff that come from compared reads: rates with a confidence interval, and quantiles.

type Judge = (a: Report, b: Report, limits: DiffLimits, widen: number) => Judgement;
/** `cause`: the likely one if the metric is worse. Lasting differences have causes of their own. */
type Row = readonly [name: string, title: string, judge: Judge, cause?: string];
type RateIn = (report: Report) => ReportRate | undefined;

export function metricsOf(a: Report, b: Report, limits: DiffLimits): readonly Judged[] {
  const prefixes = prefixRows(a, b);
  const rows = isCensus(a, b)
    ? [...censusRows, ...prefixes]
    : [
        ...differenceRows,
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
const lateReplica = 'reads were served by a replica that was behind';
const slowGateway = 'a gateway, or a link between gateways, is slow';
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

const differenceRows: readonly Row[] = [
  ['persistent', 'lasting differences', judgeLasting],
  ['first-look', 'differences at the first look', rate(({ totals }) => totals.firstLook), lateChanges],
];

const places = { own: 'at their gateway', zone: 'in their region', all: 'at all gateways' };

const otherRows: readonly Row[] = [
  ['read-your-writes', 'own writes not read', failures((r) => r.sessions?.readYourWrites.rate), lateReplica],
  ['monotonic-reads', 'reads that went back', failures((r) => r.sessions?.monotonicReads.rate), lateReplica],
  ['index-regressions', 'indexes that fell', rate((r) => r.sessions?.indexRegressions.rate), fallenIndexes],
  ['not-linearizable', 'histories that are not linearizable', share((r) => r.lin?.rate), lateReplica],
  ['gamma', 'operations out of order (Γ)', share((r) => r.gamma?.rate), lateReplica],
  ['missed-wakes', 'wakes of blocking reads that were missed', share(missedWakes), lateChanges],
  ['gateway-errors', 'reads that failed at gateways', failures(gatewayErrors), failingGateway],
  ...Object.entries(places).flatMap(([where, place]) =>
    [10, 100, 1000, 10_000].map((tMs): Row => {
      const title = `writes visible ${place} after ${msText(tMs)}`;
      return [`visible:${where}:${tMs}`, title, visibility(where, tMs), slowGateway];
    }),
  ),
  ...(['zone', 'all'] as const).map((where): Row => {
    const judge = share(
      ({ phi }) => phi && rateOf(phi[where].asked - phi[where].agreed, phi[where].asked),
      true,
    );
    return [
      `phi:${where}`,
      `gateways agree (φ), ${where === 'zone' ? 'own region' : 'all'}`,
      judge,
      slowGateway,
    ];
  }),
  ...quantiles('staleness', 'staleness', (each) => each.staleness.high, lateChanges),
  ...quantiles('latency', 'latency of gateways', (each) => each.latency.target, busyGateway),
  ...quantiles('wake', 'blocking reads woken later', (each) => each.wakeLater, lateChanges),
  // A healthy fleet has too few differences for a p99 of their duration.
  ...quantiles('open', 'duration of differences', (each) => each.open, lateChanges).slice(0, 1),
];

/** It is worse by the rule for slow responses: from 100 ms on, and only against half that time in the first window. */
function visibility(where: string, tMs: number): Judge {
  const late = ({ tvis }: Report, ms: number): RateInterval => {
    const bin = tvis?.find((each) => each.where === where && each.tMs === ms);
    return intervalIn(bin && rateOf(bin.n - bin.fresh, bin.n));
  };
  return (a, b, limits, widen) => {
    const rules = { changeMin: limits.shareEffectMin, showsGood: true };
    const judge = (wasMs: number, isMs: number): Judgement =>
      judgeRate(late(a, wasMs), late(b, isMs), rules, limits, widen);
    const judged = judge(tMs, tMs);
    // From 60 to 900 ms shows only in the second pair: after 50 ms those writes were not visible before either.
    const isSlow =
      tMs >= 100 && [judge(tMs / 2, tMs), judge(tMs, 2 * tMs)].some(({ verdict }) => verdict === 'worse');
    return judged.verdict === 'worse' && !isSlow ? { ...judged, verdict: 'same' } : judged;
  };
}

function missedWakes({ endpoints = [] }: Report): ReportRate {
  const wakes = endpoints.flatMap(({ wake }) => wake ?? []);
  const missed = wakes.reduce((sum, wake) => sum + wake.missed, 0);
  const woken = wakes.reduce((sum, wake) => sum + wake.later.n + wake.earlier.n, 0);
  return rateOf(missed, missed + woken);
}

function gatewayErrors({ totals: { errors, compared } }: Report): ReportRate {
  return rateOf(errors?.target ?? 0, compared + (errors?.target ?? 0));
}

function rate(of: RateIn): Judge {
  return (a, b, limits, widen) =>
    judgeRate(intervalIn(of(a)), intervalIn(of(b)), { changeMin: limits.rateEffectMin }, limits, widen);
}

function share(of: RateIn, showsGood = false): Judge {
  return (a, b, limits, widen) =>
    judgeRate(
      intervalIn(of(a)),
      intervalIn(of(b)),
      { changeMin: limits.shareEffectMin, showsGood },
      limits,
      widen,
    );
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

function quantiles(
  name: string,
  title: string,
  of: (histograms: NonNullable<Report['histograms']>) => ReportHistogram,
  cause: string,
): readonly Row[] {
  return [50, 99].map((percent) => {
    const judge: Judge = ({ histograms: a }, { histograms: b }, ...rules) =>
      judgeQuantile(a && of(a), b && of(b), percent / 100, ...rules);
    return [`${name}:p${percent}`, `${title}, p${percent}`, judge, cause];
  });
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
  const names = [...new Set([...a.prefixes, ...b.prefixes].map(nameOf))];
  // A single prefix would only repeat the total. Of very many prefixes only the first are judged, which are the worst.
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
 * In `shadow` a gateway times look-ups in its own copy, and in `local-reads` whole requests, which always take longer. Across that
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
