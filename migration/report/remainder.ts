import { rateOf } from './counts.ts';
import type { Counted, Report, ReportHistogram, ReportRate } from './model.ts';
import { isBaseline } from './obstacles.ts';
import { sumOf, type Counts } from './subjects/outcomes.ts';
import { rowsOf, type Subject, type Subjects } from './subjects/subject-model.ts';
import { staleRate } from './staleness.ts';

// Two reports that were fetched one after the other share their beginning: the later one contains the earlier one. Comparing
// them as they are would dilute a change with the shared part, and treat the same reads as independent.

/** Whether everything that `inner` counted is also counted in `outer`, which covers more time. */
export function contains(outer: Report, inner: Report): boolean {
  const [a, b] = [outer.run, inner.run];
  const gateways = new Set(outer.gateways?.map(({ id }) => id));
  const restarts = new Set(b.window?.restarts.map(({ at }) => at));
  const outerPrefix = sameRowIn(outer.prefixes);
  return (
    a.mode === 'shadow' &&
    b.mode === 'shadow' &&
    a.sourceId === b.sourceId &&
    a.startedAt <= b.startedAt &&
    a.finishedAt >= b.finishedAt &&
    a.durationMs > b.durationMs &&
    (JSON.stringify(a.scope) === JSON.stringify(b.scope) || isBaseline(inner)) &&
    // A restart of the window in between would have removed a part of `inner` from `outer`.
    (a.window?.kind === 'chosen' ||
      (a.window?.restarts ?? []).every(({ at }) => at <= b.startedAt || restarts.has(at))) &&
    (inner.gateways ?? []).every(({ id }) => gateways.has(id)) &&
    inner.prefixes.every((row) => {
      const same = outerPrefix(row);
      return same !== undefined && same.compared >= row.compared && same.persistent >= row.persistent;
    })
  );
}

/** What `outer` counted beyond `inner`, in the fields that a comparison reads. The others stay those of `outer`. */
export function remainder(outer: Report, inner: Report): Report {
  const [all, part] = [outer.run, inner.run];
  const startedAt = all.startedAt === part.startedAt ? part.finishedAt : all.startedAt;
  const finishedAt =
    startedAt === all.startedAt && all.finishedAt === part.finishedAt ? part.startedAt : all.finishedAt;
  const durationMs = all.durationMs - part.durationMs;
  const perSecond = (of: 'reads' | 'writes'): number =>
    (less(outer.coverage[of], inner.coverage[of]) * 1000) / durationMs;
  const isLater = (at: string | undefined): boolean =>
    at === undefined || at > part.finishedAt || at < part.startedAt;
  const rest = <Name extends keyof Report>(name: Name): Report[Name] =>
    countersLess(outer[name], inner[name]);
  const innerPrefix = sameRowIn(inner.prefixes);
  const totals = countedLess(outer.totals, inner.totals);
  const histograms = inner.histograms && rest('histograms');
  const load = { readsPerSecond: perSecond('reads'), writesPerSecond: perSecond('writes') };
  return {
    ...outer,
    run: { ...all, startedAt, finishedAt, durationMs, load },
    coverage: {
      ...outer.coverage,
      failed: outer.coverage.failed && less(outer.coverage.failed, inner.coverage.failed),
      sampledByName: less(outer.coverage.sampledByName, inner.coverage.sampledByName),
      sweeps: (outer.coverage.sweeps ?? []).filter((sweep) => isLater(sweep.finishedAt)),
    },
    totals: { ...totals, firstLook: histograms && staleRate(histograms.staleness) },
    prefixes: outer.prefixes.map((row) => countedLess(row, innerPrefix(row))),
    endpoints: rest('endpoints'),
    responses: rest('responses')?.filter(({ count }) => count > 0),
    subjects: subjectsLess(outer.subjects, inner.subjects),
    histograms,
    gateways: rest('gateways'),
    sessions: rest('sessions'),
    lin: rest('lin'),
    gamma: rest('gamma'),
    samples: outer.samples.filter(({ at }) => isLater(at)),
    differences: outer.differences?.filter(
      ({ beganAt, lastSeenAt }) => isLater(beganAt) || isLater(lastSeenAt),
    ),
  };
}

/** The fields that only grow with time. Quantiles, maxima and open differences do not. */
const counters = new Set(
  'count compared matched transient persistent indeterminate source target checked violations missed indexSteps dropped exact bounded excess'.split(
    ' ',
  ),
);
/** The fields by which a row of a list is found in the other report. */
const labels = ['gateway', 'kind', 'prefix', 'phase', 'endpoint', 'outcome', 'by', 'fromMs', 'id'];

/** Subtracts the counters, histograms and rates at any depth. */
function countersLess<T>(all: T, part: T | undefined): T {
  if (typeof all !== 'object' || all === null || part === undefined || part === null) return all;
  if (Array.isArray(all)) {
    const sameRow = sameRowIn(part as object[]);
    return all.map((row: object) => countersLess(row, sameRow(row))) as T;
  }
  if ('buckets' in all) return histogramLess(all as T & ReportHistogram, part as T & ReportHistogram) as T;
  const [x, y] = [all, part] as [Partial<ReportRate>, Partial<ReportRate>];
  if (x.hits !== undefined) return rateOf(less(x.hits, y.hits), less(x.of, y.of)) as T;
  const fields = Object.entries(all).map(([name, value]: [string, unknown]) => {
    const taken = (part as Record<string, unknown>)[name];
    const isCounter = typeof value === 'number' && counters.has(name);
    return [name, isCounter ? less(value, taken as number | undefined) : countersLess(value, taken)];
  });
  return Object.fromEntries(fields) as T;
}

/** Differences that were open in `before` have their outcome in the rest, and those open in `row` are all of the rest. */
function countedLess<T extends Counted>(row: T, before: T | undefined): T & { readonly rate: ReportRate } {
  const rest = countersLess(row, before);
  const rate = rateOf(rest.persistent + (rest.open ?? 0), rest.compared);
  return { ...rest, transient: less(rest.transient, before?.open), rate };
}

function histogramLess(all: ReportHistogram, part: ReportHistogram): ReportHistogram {
  const taken = new Map(part.buckets);
  const buckets = all.buckets
    .map(([bucket, many]) => [bucket, less(many, taken.get(bucket))] as const)
    .filter(([, many]) => many > 0);
  const zero = less(all.zero, part.zero);
  const count = buckets.reduce((sum, [, many]) => sum + many, zero);
  return { ...all, count, sum: less(all.sum, part.sum), zero, buckets };
}

/** Never negative: a gateway that crashed has lost its last seconds, which an earlier report may have. */
function less(all = 0, part = 0): number {
  return Math.max(0, all - part);
}

/** Returns the function that finds the first of these rows with the same labels as a given one. */
function sameRowIn<T extends object>(rows: readonly T[]): (row: T) => T | undefined {
  const keyOf = (row: T): string => JSON.stringify(labels.map((name) => row[name as keyof T]));
  const byKey = new Map(rows.toReversed().map((row) => [keyOf(row), row]));
  return (row) => byKey.get(keyOf(row));
}

export function subjectsLess(outer: Subjects | undefined, inner: Subjects | undefined): Subjects | undefined {
  if (outer === undefined || inner === undefined) return undefined;
  const earlier = new Map(rowsOf(inner).map((row) => [row.id, row]));
  const restOf = (rows: readonly Subject[]): readonly Subject[] =>
    rows
      .map((row) => ({
        ...row,
        counts: countsLess(row.counts, earlier.get(row.id)?.counts ?? {}),
        details: row.details && countsLess(row.details, earlier.get(row.id)?.details ?? {}),
      }))
      .filter(({ counts }) => sumOf(counts) > 0);
  return {
    ...outer,
    since: outer.since === inner.since ? inner.until : outer.since,
    rows: restOf(outer.rows),
    prefixes: outer.prefixes && restOf(outer.prefixes),
    isDetailed: outer.isDetailed === true && inner.isDetailed === true,
    dropped: countsLess(outer.dropped, inner.dropped),
  };
}

function countsLess(all: Readonly<Counts>, part: Readonly<Counts>): Counts {
  const rest: Counts = { ...all };
  for (const [key, count] of Object.entries(part)) {
    // A service may have been registered between the two reports, so that the same responses have two names.
    const [kind, outcome] = key.split(':');
    const names = outcome === 'unregistered' ? [key, `${kind}:empty`, `${kind}:NXDOMAIN`] : [key];
    let left = count;
    for (const name of names) {
      const taken = Math.min(left, rest[name] ?? 0);
      rest[name] = (rest[name] ?? 0) - taken;
      left -= taken;
    }
  }
  return Object.fromEntries(Object.entries(rest).filter(([, count]) => count > 0));
}
