import { count } from '../../compat/text/format.ts';
import type { RateInterval } from './evidence/statistics.ts';
import { intervalOf } from './build.ts';
import { rateOf } from './counts.ts';
import { lastingCount } from './differences.ts';
import { samplesMin } from './findings.ts';
import { ruleName } from './gates.ts';
import {
  agreeing,
  differing,
  judgeQuantile,
  judgeRate,
  type Effect,
  type Metric,
  type Judgement,
} from './judge-metric.ts';
import type { Report, ReportHistogram, ReportRate } from './model.ts';
import { msText } from './number-text.ts';
import { phasesOf } from './obstacles.ts';
import type { DiffLimits } from './thresholds.ts';

/** Judges all metrics of two reports. */
export function metricsOf(a: Report, b: Report, limits: DiffLimits): readonly Metric[] {
  const planned = [...ratesOf(a, b), ...sharesOf(a, b), ...quantilesOf(a, b)];
  // Among many metrics, one would look worse by chance. So intervals are widened after Bonferroni, with Chernoff's bound of the
  // tail.
  const widen = Math.sqrt(2 * Math.log(Math.max(1, planned.length) / 0.05)) / 1.96;
  return planned.map(({ name, title, judge }) => {
    const found = judge(limits, widen);
    // Lasting differences decide the result. Few sites have enough traffic to judge every other metric too.
    const isMinor =
      found.verdict === 'unknown' && !found.isAbsent && !isCensus(a, b) && !name.startsWith('persistent');
    const cause = found.verdict === 'worse' ? causes.get(name.replace(/:.*/s, '')) : undefined;
    return { name, title, isMinor, ...found, cause };
  });
}

const lateChanges = 'changes reach the gateways late';
const lateReplica = 'reads were served by a replica that was behind';
const slowGateway = 'a gateway, or a link between gateways, is slow';

/** The likely cause of a metric that is worse, by the first part of its name. Lasting differences have causes of their own. */
const causes: ReadonlyMap<string, string> = new Map([
  ['first-look', lateChanges],
  ['read-your-writes', lateReplica],
  ['monotonic-reads', lateReplica],
  ['index-regressions', 'a step back, or a restore of Consul, made indexes fall'],
  ['not-linearizable', lateReplica],
  ['gamma', lateReplica],
  ['missed-wakes', lateChanges],
  ['gateway-errors', 'a gateway could not serve reads (its log says why)'],
  ['visible', slowGateway],
  ['phi', slowGateway],
  ['staleness', lateChanges],
  ['latency', "the gateways' machines are busier, or responses are larger"],
  ['wake', lateChanges],
  ['open', lateChanges],
]);

type Plan = {
  readonly name: string;
  readonly title: string;
  readonly judge: (limits: DiffLimits, widen: number) => Judgement;
};

function ratesOf(a: Report, b: Report): readonly Plan[] {
  const plan = (
    name: string,
    title: string,
    of: (report: Report) => ReportRate | undefined,
    effect: 'rateEffectMin' | 'shareEffectMin' = 'rateEffectMin',
  ): Plan => ({
    name,
    title,
    judge: (limits, widen) =>
      judgeRate(rateIn(of(a)), rateIn(of(b)), plain(limits[effect]), limits, widen, differing),
  });
  /** Failures of the first screen. Too few samples are minor only if B has no failure, and still shows what A showed. */
  const failurePlan = (
    name: string,
    title: string,
    of: (report: Report) => ReportRate | undefined,
  ): Plan => ({
    name,
    title,
    judge: (limits, widen) => {
      const judged = plan(name, title, of).judge(limits, widen);
      const [x, y] = [rateIn(of(a)), rateIn(of(b))];
      return y.hits > 0 || (x.of >= samplesMin && y.of === 0) ? { ...judged, isMinor: false } : judged;
    },
  });
  const share =
    (of: (report: Report) => readonly [hits: number, n: number]) =>
    (report: Report): ReportRate =>
      rateOf(...of(report));
  const prefixes = prefixPairs(a, b).map(([name, of]) => prefixPlan(name, a, b, of));
  if (isCensus(a, b)) return [...censusOf(a, b), ...prefixes];
  return [
    lastingPlan(a, b),
    plan('first-look', 'differences at the first look', (report) => report.totals.firstLook),
    ...prefixes,
    failurePlan('read-your-writes', 'own writes not read', (report) => report.sessions?.readYourWrites.rate),
    failurePlan('monotonic-reads', 'reads that went back', (report) => report.sessions?.monotonicReads.rate),
    plan('index-regressions', 'indexes that fell', (report) => report.sessions?.indexRegressions.rate),
    plan(
      'not-linearizable',
      'histories that are not linearizable',
      (report) => report.lin?.rate,
      'shareEffectMin',
    ),
    plan('gamma', 'operations out of order (Γ)', (report) => report.gamma?.rate, 'shareEffectMin'),
    plan(
      'missed-wakes',
      'wakes of blocking reads that were missed',
      share((report) => {
        const wakes = (report.endpoints ?? []).map((row) => row.wake).filter((wake) => wake !== undefined);
        const missed = wakes.reduce((sum, wake) => sum + wake.missed, 0);
        return [missed, wakes.reduce((sum, wake) => sum + wake.later.n + wake.earlier.n, missed)];
      }),
      'shareEffectMin',
    ),
    failurePlan(
      'gateway-errors',
      'reads that failed at gateways',
      share(({ totals }) => [totals.errors?.target ?? 0, totals.compared + (totals.errors?.target ?? 0)]),
    ),
  ];
}

/** Reads whose difference is still being re-checked do not count here: nearly all of them clear. */
function lastingPlan(a: Report, b: Report): Plan {
  const rateOfLasting = ({ totals }: Report): RateInterval =>
    intervalOf((totals.open ?? 0) === 0 ? totals.rate : rateOf(totals.persistent, totals.compared));
  return {
    name: 'persistent',
    title: 'lasting differences',
    judge: (limits, widen) => {
      const [x, y] = [rateOfLasting(a), rateOfLasting(b)];
      const judged = judgeRate(x, y, plain(limits.rateEffectMin), limits, widen, differing);
      if (judged.verdict !== 'unknown' || lastingCount(b) > 0 || Math.min(x.of, y.of) < limits.comparisonsMin)
        return judged;
      return { ...judged, verdict: lastingCount(a) > 0 ? 'better' : 'same', why: '' };
    },
  };
}

function plain(effectMin: number): Effect {
  return { changeMin: effectMin, sameMax: effectMin };
}

/**
 * Judges the differences below one prefix. It is the same where the change that remains possible would not change the whole
 * report. With too few comparisons on both sides it is minor. With too few on one side only it counts as unknown, because
 * that side should have had data.
 */
function prefixPlan(name: string, a: Report, b: Report, of: (report: Report) => Report['prefixes']): Plan {
  return {
    name: `persistent:${name}`,
    title: `lasting differences, ${name}`,
    judge: (limits, widen) => {
      const isExact = isCensus(a, b);
      const [x, y] = [prefixRate(of(a), isExact), prefixRate(of(b), isExact)];
      const all = Math.min(a.totals.compared, b.totals.compared);
      const least = Math.max(1, Math.min(x.of, y.of));
      const inWhole = Math.min(limits.shareEffectMin, (limits.rateEffectMin * all) / least);
      const effect = {
        changeMin: limits.rateEffectMin,
        sameMax: Math.max(limits.rateEffectMin, inWhole),
      };
      const judged = judgeRate(x, y, effect, limits, widen, differing);
      const most = Math.max(x.of, y.of);
      if (isExact) return judged;
      if (judged.verdict === 'unknown' && y.hits === 0 && least >= limits.comparisonsMin)
        return { ...judged, verdict: x.hits > 0 ? 'better' : 'same', why: '' };
      if (judged.verdict === 'worse' || judged.verdict === 'better' || most >= limits.comparisonsMin)
        return judged;
      const why = `Fewer than ${count(limits.comparisonsMin)} comparisons on both sides.`;
      return { ...judged, verdict: 'unknown', isMinor: !judged.isAbsent && y.hits === 0, why };
    },
  };
}

/** The rate of differences below a prefix, in all of its phases. */
function prefixRate(rows: Report['prefixes'], isExact: boolean): RateInterval {
  const [only] = rows;
  if (!isExact && rows.length === 1 && only?.rate !== undefined && (only.open ?? 0) === 0)
    return intervalOf(only.rate);
  const sum = (pick: (row: Row) => number): number => rows.reduce((total, row) => total + pick(row), 0);
  const compared = sum((row) => row.compared);
  const persistent = sum((row) => row.persistent);
  if (!isExact) return intervalOf(rateOf(persistent, compared));
  const [indeterminate, unchecked] = [sum((row) => row.indeterminate), sum((row) => row.unchecked)];
  return exactRate({ compared, matched: 0, persistent, indeterminate, unchecked }, persistent);
}

function censusOf(a: Report, b: Report): readonly Plan[] {
  const plan = (name: string, title: string, hitsOf: (row: Row) => number): Plan => {
    const of = ({ totals }: Report): RateInterval => exactRate(totals, hitsOf(totals));
    return {
      name,
      title,
      judge: (limits, widen) =>
        judgeRate(of(a), of(b), plain(limits.rateEffectMin), limits, widen, differing),
    };
  };
  return [
    plan('persistent', 'lasting differences', (row) => row.persistent),
    plan(
      'first-look',
      'differences at the first look',
      ({ compared, matched, indeterminate }) => compared - matched - indeterminate,
    ),
  ];
}

function prefixPairs(
  a: Report,
  b: Report,
): readonly (readonly [name: string, of: (report: Report) => Report['prefixes']])[] {
  const names = new Map<string, (report: Report) => Report['prefixes']>();
  for (const row of [...a.prefixes, ...b.prefixes]) {
    const name = row.kind === 'kv' ? ruleName({ of: 'kv', prefix: row.prefix }) : row.kind;
    names.set(name, (report) =>
      report.prefixes.filter((each) => each.kind === row.kind && each.prefix === row.prefix),
    );
  }
  // A single prefix would only repeat the total. Of very many prefixes only the first are judged, which are the worst.
  return names.size < 2 ? [] : [...names].slice(0, 50);
}

const visibilityTimesMs = [10, 100, 1000, 10_000];

function sharesOf(a: Report, b: Report): readonly Plan[] {
  if (isCensus(a, b)) return [];
  const plan = (
    name: string,
    title: string,
    of: (report: Report) => readonly [good: number, n: number],
  ): Plan => ({
    name,
    title,
    judge: (limits, widen) => {
      // Shares are judged by the rate of what is not good.
      const bad = (report: Report): RateInterval => {
        const [good, n] = of(report);
        return intervalOf(rateOf(n - good, n));
      };
      return judgeRate(bad(a), bad(b), plain(limits.shareEffectMin), limits, widen, agreeing);
    },
  });
  return [
    ...(['own', 'zone', 'all'] as const).flatMap((where) =>
      visibilityTimesMs.map((tMs) =>
        plan(
          `visible:${where}:${tMs}`,
          `writes visible ${whereNames[where]} after ${msText(tMs)}`,
          (report) => {
            const bin = report.tvis?.find((each) => each.where === where && each.tMs === tMs);
            return [bin?.fresh ?? 0, bin?.n ?? 0];
          },
        ),
      ),
    ),
    ...(['zone', 'all'] as const).map((where) =>
      plan(`phi:${where}`, `gateways agree (φ), ${where === 'zone' ? 'own region' : 'all'}`, (report) => [
        report.phi?.[where].agreed ?? 0,
        report.phi?.[where].asked ?? 0,
      ]),
    ),
  ];
}

const whereNames = { own: 'at their gateway', zone: 'in their region', all: 'at all gateways' } as const;

function quantilesOf(a: Report, b: Report): readonly Plan[] {
  if (isCensus(a, b)) return [];
  const sources: readonly (readonly [
    name: string,
    title: string,
    of: (report: Report) => ReportHistogram | undefined,
  ])[] = [
    ['staleness', 'staleness', (report) => report.histograms?.staleness.high],
    ['latency', 'latency of gateways', (report) => report.histograms?.latency.target],
    ['wake', 'blocking reads woken later', (report) => report.histograms?.wakeLater],
    ['open', 'duration of differences', (report) => report.histograms?.open],
  ];
  // A healthy fleet has too few differences for a p99 of their duration.
  return sources
    .filter(([name]) => name !== 'latency' || haveTimedAlike(a, b))
    .flatMap(([name, title, of]) =>
      (name === 'open' ? [0.5] : [0.5, 0.99]).map((q) => ({
        name: `${name}:p${q * 100}`,
        title: `${title}, p${q * 100}`,
        judge: (limits: DiffLimits, widen: number) => judgeQuantile(of(a), of(b), q, limits, widen),
      })),
    );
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

type Row = Pick<
  Report['totals'],
  'compared' | 'matched' | 'persistent' | 'indeterminate' | 'unchecked' | 'open'
>;

/** The rate of a comparison of all entries. It is exact, apart from entries that could not be decided. */
function exactRate(row: Row, hits: number): RateInterval {
  const of = row.compared;
  const share = (many: number): number => (of === 0 ? 0 : Math.min(1, many / of));
  const undecided = row.indeterminate + row.unchecked + (row.open ?? 0);
  return {
    hits,
    of,
    rate: share(hits),
    low: share(hits),
    high: share(hits + undecided),
    method: 'none',
  };
}

function isCensus(a: Report, b: Report): boolean {
  return a.run.mode === 'sweep' && b.run.mode === 'sweep';
}

function rateIn(rate: ReportRate | undefined): RateInterval {
  return intervalOf(rate ?? rateOf(0, 0));
}
