import { wilson95 } from './evidence/intervals.ts';
import { quantilesOf, rateOf } from './counts.ts';
import type { Counted, Guarantee, Report, ReportHistogram } from './model.ts';
import { areAlike } from '../../compat/wire/response-counts.ts';
import { subjectsLess } from './subjects/sum-subjects.ts';

// Two reports that were fetched one after the other share their beginning: the later one contains the earlier one. Comparing
// them as they are would dilute a change with the shared part, and treat the same reads as independent.

/** Whether everything that `inner` counted is also counted in `outer`, which covers more time. */
export function contains(outer: Report, inner: Report): boolean {
  const [a, b] = [outer.run, inner.run];
  const gatewaysOf = ({ gateways = [] }: Report): readonly string[] => gateways.map(({ id }) => id);
  return (
    a.mode === 'shadow' &&
    b.mode === 'shadow' &&
    a.sourceId === b.sourceId &&
    a.startedAt <= b.startedAt &&
    a.finishedAt >= b.finishedAt &&
    a.durationMs > b.durationMs &&
    JSON.stringify(a.scope) === JSON.stringify(b.scope) &&
    // A restart of the window in between would have removed a part of `inner` from `outer`.
    (a.window?.kind === 'chosen' ||
      (a.window?.restarts ?? []).every(
        ({ at }) => at <= b.startedAt || b.window?.restarts.some((each) => each.at === at),
      )) &&
    gatewaysOf(inner).every((id) => gatewaysOf(outer).includes(id)) &&
    inner.prefixes.every((row) => {
      const same = outer.prefixes.find((each) => isSameRow(each, row));
      return same !== undefined && same.compared >= row.compared && same.persistent >= row.persistent;
    })
  );
}

/** What `outer` counted beyond `inner`, in the fields that a comparison reads. The others stay those of `outer`. */
export function remainder(outer: Report, inner: Report): Report {
  const totals = countedLess(outer.totals, inner.totals);
  const { persistent, transient, open = 0, compared } = totals;
  const startedAt = outer.run.startedAt === inner.run.startedAt ? inner.run.finishedAt : outer.run.startedAt;
  const finishedAt =
    startedAt === outer.run.startedAt && outer.run.finishedAt >= inner.run.finishedAt
      ? endOf(outer, inner)
      : outer.run.finishedAt;
  const durationMs = outer.run.durationMs - inner.run.durationMs;
  const perSecond = (of: 'reads' | 'writes'): number =>
    (less(outer.coverage[of], inner.coverage[of]) * 1000) / durationMs;
  const isLater = (at: string | undefined): boolean =>
    at === undefined || at > inner.run.finishedAt || at < inner.run.startedAt;
  return {
    ...outer,
    run: {
      ...outer.run,
      startedAt,
      finishedAt,
      durationMs,
      load: { readsPerSecond: perSecond('reads'), writesPerSecond: perSecond('writes') },
    },
    coverage: {
      ...outer.coverage,
      failed: outer.coverage.failed && less(outer.coverage.failed, inner.coverage.failed),
      sweeps: (outer.coverage.sweeps ?? []).filter((sweep) => isLater(sweep.finishedAt)),
    },
    totals: {
      ...totals,
      rate: rateOf(persistent + open, compared),
      firstLook: rateOf(persistent + transient + open, compared),
    },
    prefixes: outer.prefixes.map((row) => {
      const rest = countedLess(
        row,
        inner.prefixes.find((each) => isSameRow(each, row)),
      );
      return { ...rest, rate: rateOf(rest.persistent + (rest.open ?? 0), rest.compared) };
    }),
    endpoints: outer.endpoints?.map((row) => {
      const [wake, before] = [
        row.wake,
        inner.endpoints?.find(({ endpoint }) => endpoint === row.endpoint)?.wake,
      ];
      if (wake === undefined || before === undefined) return row;
      const woken = (of: 'later' | 'earlier') => ({ ...wake[of], n: less(wake[of].n, before[of].n) });
      return {
        ...row,
        wake: {
          ...wake,
          later: woken('later'),
          earlier: woken('earlier'),
          missed: less(wake.missed, before.missed),
        },
      };
    }),
    responses: responsesLess(outer, inner),
    subjects: subjectsLess(outer.subjects, inner.subjects),
    ...freshnessLess(outer, inner),
    ...guaranteesLess(outer, inner),
    samples: outer.samples.filter(({ at }) => isLater(at)),
    differences: outer.differences?.filter(
      ({ beganAt, lastSeenAt }) => isLater(beganAt) || isLater(lastSeenAt),
    ),
  };
}

function responsesLess(outer: Report, inner: Report): Report['responses'] {
  return outer.responses?.flatMap((row) => {
    const before = inner.responses?.find((each) => each.gateway === row.gateway && areAlike(each, row));
    const count = less(row.count, before?.count);
    return count === 0 ? [] : { ...row, count };
  });
}

/** Where the rest ends if it begins with `outer`. */
function endOf(outer: Report, inner: Report): string {
  return outer.run.finishedAt > inner.run.finishedAt ? outer.run.finishedAt : inner.run.startedAt;
}

function freshnessLess(outer: Report, inner: Report): Pick<Report, 'histograms' | 'staleness' | 'tvis'> {
  const [a, b] = [outer.histograms, inner.histograms];
  const histograms = a &&
    b && {
      staleness: {
        ...a.staleness,
        low: histogramLess(a.staleness.low, b.staleness.low),
        high: histogramLess(a.staleness.high, b.staleness.high),
      },
      latency: {
        source: histogramLess(a.latency.source, b.latency.source),
        target: histogramLess(a.latency.target, b.latency.target),
      },
      open: histogramLess(a.open, b.open),
      wakeLater: histogramLess(a.wakeLater, b.wakeLater),
      wakeEarlier: histogramLess(a.wakeEarlier, b.wakeEarlier),
    };
  return {
    histograms,
    staleness: histograms && {
      low: quantilesOf(histograms.staleness.low),
      high: quantilesOf(histograms.staleness.high),
    },
    tvis: outer.tvis?.map((bin) => {
      const before = inner.tvis?.find(({ where, tMs }) => where === bin.where && tMs === bin.tMs);
      const n = less(bin.n, before?.n);
      const fresh = Math.min(n, less(bin.fresh, before?.fresh));
      return {
        ...bin,
        n,
        fresh,
        unknown: less(bin.unknown, before?.unknown),
        probability: n === 0 ? null : fresh / n,
        wilson95: wilson95(fresh, n),
      };
    }),
  };
}

function guaranteesLess(outer: Report, inner: Report): Pick<Report, 'sessions' | 'phi' | 'lin' | 'gamma'> {
  const { sessions, phi, lin, gamma } = outer;
  const guarantee = (of: Guarantee, before: Guarantee | undefined): Guarantee => {
    const [checked, violations] = [
      less(of.checked, before?.checked),
      less(of.violations, before?.violations),
    ];
    return { ...of, checked, violations, rate: rateOf(violations, checked) };
  };
  const agreement = (of: NonNullable<Report['phi']>['all'], before: typeof of | undefined): typeof of => ({
    ...of,
    asked: less(of.asked, before?.asked),
    agreed: less(of.agreed, before?.agreed),
  });
  return {
    sessions: sessions && {
      ...sessions,
      readYourWrites: guarantee(sessions.readYourWrites, inner.sessions?.readYourWrites),
      monotonicReads: guarantee(sessions.monotonicReads, inner.sessions?.monotonicReads),
      indexRegressions: guarantee(sessions.indexRegressions, inner.sessions?.indexRegressions),
      acrossGateways: sessions.acrossGateways && {
        reads: guarantee(sessions.acrossGateways.reads, inner.sessions?.acrossGateways?.reads),
        cas: guarantee(sessions.acrossGateways.cas, inner.sessions?.acrossGateways?.cas),
      },
    },
    phi: phi && { zone: agreement(phi.zone, inner.phi?.zone), all: agreement(phi.all, inner.phi?.all) },
    lin: lin && { ...lin, rate: rateOf(less(lin.no, inner.lin?.no), less(lin.rate.of, inner.lin?.rate.of)) },
    gamma: gamma && {
      ...gamma,
      rate: rateOf(less(gamma.violations, inner.gamma?.violations), less(gamma.writes, inner.gamma?.writes)),
    },
  };
}

/** Differences that were open in `before` have their outcome in the rest, and those open in `row` are all of the rest. */
function countedLess<T extends Counted>(row: T, before: Counted | undefined): T {
  if (before === undefined) return row;
  return {
    ...row,
    compared: less(row.compared, before.compared),
    matched: less(row.matched, before.matched),
    transient: less(row.transient, before.transient + (before.open ?? 0)),
    persistent: less(row.persistent, before.persistent),
    indeterminate: less(row.indeterminate, before.indeterminate),
    errors: {
      source: less(row.errors?.source, before.errors?.source),
      target: less(row.errors?.target, before.errors?.target),
    },
  };
}

function histogramLess(all: ReportHistogram, part: ReportHistogram): ReportHistogram {
  const taken = new Map(part.buckets);
  const buckets = all.buckets
    .map(([bucket, many]) => [bucket, less(many, taken.get(bucket))] as const)
    .filter(([, many]) => many > 0);
  const zero = less(all.zero, part.zero);
  return {
    ...all,
    count: buckets.reduce((sum, [, many]) => sum + many, zero),
    sum: less(all.sum, part.sum),
    zero,
    buckets,
  };
}

/** Never negative: a gateway that crashed has lost its last seconds, which an earlier report may have. */
function less(all = 0, part = 0): number {
  return Math.max(0, all - part);
}

function isSameRow(a: Report['prefixes'][number], b: Report['prefixes'][number]): boolean {
  return a.kind === b.kind && a.prefix === b.prefix && a.phase === b.phase;
}
