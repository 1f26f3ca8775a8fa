import { count, plural } from '../../compat/text/format.ts';
import { breaksGuarantee, differencesOf, keyText, lastingCount } from './differences.ts';
import { comparedRules } from './gates.ts';
import { gravestFirst } from './headline-order.ts';
import { isFundamental, loadNotes, phasesOf, obstaclesTo, type Obstacle } from './obstacles.ts';
import type { Judged, Metric, MetricVerdict } from './judge-metric.ts';
import { metricsOf } from './metrics.ts';
import type { Report, ReportDifference } from './model.ts';
import { contains, remainder } from './remainder.ts';
import { healthChangesOf } from './subjects/health-changes.ts';
import { type SubjectChanges, subjectChangesOf } from './subjects/subject-metrics.ts';
import { hiddenNamesTexts, losingHosts, subjectGaps } from './subjects/subject-text.ts';
import type { DiffLimits, Thresholds } from './thresholds.ts';
import { gateMetricsOf } from './gate-metrics.ts';
import { harmMetricsOf } from './harm-metrics.ts';
import { responseMetricsOf } from './response-metrics.ts';
import { total, type Traffic, trafficOf, unseenTexts } from './responses.ts';
import { consistencyOf } from './staleness.ts';
import { slowdownOf, stalenessChangesOf } from './staleness-metrics.ts';

const diffSchemaName = 'readconsistency-diff/1';

/** For this long after a light agent has attached, the Consul agent that it replaces may still write. */
const swapMsMax = 5000;
/** These metrics are shown only if they are worse. */
const research = /^(not-linearizable|gamma|missed-wakes)/;

/** 0 no regression, 1 regression, 3 not comparable, 4 too little data. The command uses 2 for I/O errors. */
export type DiffExitCode = 0 | 1 | 3 | 4;

export type KeySets =
  | { readonly known: false; readonly why: string }
  | {
      readonly known: true;
      readonly appeared: readonly ShownSample[];
      readonly gone: readonly ShownSample[];
      readonly same: readonly ShownSample[];
    };

export type ShownSample = { readonly key: string; readonly hmac: string; readonly mismatch: string };

export type Comparison = {
  readonly schema: typeof diffSchemaName;
  readonly result: MetricVerdict | 'incomparable';
  readonly exitCode: DiffExitCode;
  /** The reports are not comparable, and were compared all the same. Whatever shows the result says so. */
  readonly forced: boolean;
  readonly obstacles: readonly Obstacle[];
  readonly a: RunRef;
  readonly b: RunRef;
  readonly metrics: readonly Metric[];
  readonly harmed: SubjectChanges['harmed'];
  /** Changes of tokens, hosts and services that are no regression. */
  readonly listed: readonly string[];
  readonly keys: KeySets;
  /** Lasting differences that B has and A has not. */
  readonly newDifferences: readonly ReportDifference[];
  readonly reasons: readonly string[];
  /** What a reader should know, and what does not decide the result. */
  readonly notes: readonly string[];
};

export type RunRef = {
  readonly id: string;
  readonly startedAt: string;
  readonly finishedAt: string;
  readonly verdict: string;
  readonly compared: number;
  /** Undefined: the report counts no responses. */
  readonly traffic: Traffic | undefined;
  readonly consistency: ReturnType<typeof consistencyOf>;
  /** The phase of each rule, in words. */
  readonly phases: string;
};

/** The two windows that are compared. If one report contains the other, only its remainder is used. */
export function windowsOf(a: Report, b: Report): readonly [before: Report, after: Report] {
  if (contains(b, a)) return [a, remainder(b, a)];
  return contains(a, b) ? [remainder(a, b), b] : [a, b];
}

/**
 * Says what changed from report A to report B. B is worse where it has a new lasting difference, however little data there
 * is, or where one metric is worse. It is unknown where nothing is worse and a metric that is not minor cannot be judged. Reports
 * that were not made alike give no other result than a new lasting difference, unless `force` is set.
 */
export function compareReports(
  first: Report,
  second: Report,
  thresholds: Thresholds,
  options: { readonly force: boolean } = { force: false },
): Comparison {
  const limits = thresholds.diff;
  const [a, b] = windowsOf(first, second);
  const obstacles = obstaclesTo(a, b);
  const forced = obstacles.length > 0 && options.force;
  const isByResponses = isJudgedByResponses(a, b);
  const notes = [
    ...(a === first && b === second
      ? []
      : ['One report contains the other: the shorter one is compared with the rest of the longer one.']),
    ...(isByResponses
      ? [
          'Judged by the responses that clients got, because reads are compared only in shadow and local-reads.',
        ]
      : loadNotes(a, b, limits)),
    ...(slowdownOf(a, b) > 1
      ? [
          `Both Consul and the gateways took ${slowdownOf(a, b).toFixed(1)} times as long as before, as on busier machines. Times are judged against that.`,
        ]
      : []),
    ...unseenTexts(b),
    ...subjectGaps(a).map((text) => `First report: ${text}`),
    ...subjectGaps(b),
  ];
  const shared = { schema: diffSchemaName, forced, obstacles, a: refOf(a), b: refOf(b), notes } as const;
  const newDifferences = newDifferencesOf(a, b);
  const isNew = newDifferences.length > 0 || (lastingCount(a) === 0 && lastingCount(b) > 0);
  const isRefused = obstacles.length > 0 && !forced;
  if (isRefused && (!isNew || obstacles.some(isFundamental))) {
    const reasons = obstacles.map((each) => `${each.what}: ${each.a} against ${each.b}`);
    const keys = { known: false, why: 'The reports are not comparable.' } as const;
    const nothing = { metrics: [], harmed: [], listed: [], newDifferences: [] };
    return { ...shared, ...nothing, result: 'incomparable', exitCode: 3, keys, reasons };
  }
  const isOneReport = JSON.stringify(a) === JSON.stringify(b);
  const [subjects, health] = [subjectChangesOf(a, b), healthChangesOf(a, b)];
  const harmed = [...health.harmed, ...subjects.harmed];
  // Only the subjects know whether Consul refuses the same.
  const isExplained = ({ name }: Judged): boolean =>
    subjects.kindsAsAtConsul?.some(
      (kind) => name === `responses:${kind}:refused` && !harmed.some((each) => each.kind === kind),
    ) === true;
  // Among equally grave metrics, those that name a client come first.
  const responses = [
    ...health.metrics,
    ...subjects.metrics,
    ...responseMetricsOf(a, b, limits).filter((each) => !isExplained(each)),
  ];
  const figures = [...harmMetricsOf(a, b), ...gateMetricsOf(a, b)];
  const isOfSwaps = ({ name, verdict }: Judged): boolean =>
    name.endsWith('bypass-writes') && (verdict === 'worse' || verdict === 'unknown') && haveEndedWithSwaps(b);
  const named = figures.filter((each) => !isOfSwaps(each));
  const staleness = stalenessChangesOf(a, b, limits);
  const listed = [
    ...staleness.listed,
    ...health.listed,
    ...subjects.listed,
    ...(figures.some(isOfSwaps) ? ['Writes that bypassed the gateways ended with the last swap.'] : []),
  ];
  // Rates and quantiles are symptoms, so their causes count only if nothing else names a cause.
  const hasCause =
    isNew ||
    [...responses, ...named].some(
      ({ cause, name }) => cause !== undefined && !/^(gate:staleness|brief)/.test(name),
    );
  const counts = (metric: Judged): boolean => !isByResponses || saysSomething(metric);
  const plain = metricsOf(a, b, limits);
  const judged = plain.map((metric) => withNewDifferences(metric, a, b, newDifferences));
  const ofNew = new Set(judged.filter((metric, at) => metric !== plain[at]).map(({ name }) => name));
  const rates = judged
    .filter(counts)
    .filter(({ name, verdict }) => verdict === 'worse' || !research.test(name));
  const symptoms = [...staleness.metrics, ...rates].map((metric) =>
    hasCause ? { ...metric, cause: undefined } : metric,
  );
  const isLasting = ({ name }: Judged): boolean => name === 'persistent' && ofNew.has(name);
  const metrics = gravestFirst([...responses, ...symptoms, ...named.filter(counts)], isLasting)
    .map((metric): Metric => ({ why: '', isAbsent: false, isMinor: false, ...metric }))
    // A report is the same as itself, however little is known.
    .map((metric) => (isOneReport && !metric.isAbsent ? asSame(metric) : metric))
    .map((metric) => (lacksOnlyBaseline(metric, a, b, limits) ? { ...metric, isMinor: true } : metric))
    .filter(({ name }) => !isRefused || ofNew.has(name));
  const { result, reasons } = overall(a, b, metrics, limits);
  const exitCode = result === 'worse' ? 1 : result === 'unknown' ? 4 : 0;
  return {
    ...shared,
    notes: [...hiddenNamesTexts([...harmed, ...losingHosts(b)]), ...notes],
    result,
    exitCode,
    metrics,
    harmed,
    listed,
    keys: keySets(a, b),
    newDifferences,
    reasons,
  };
}

/** Consul's agent passes its clients' writes to Consul until it is swapped. Replication brings the last of them a little later. */
function haveEndedWithSwaps({ operations, run }: Report): boolean {
  const { lastBypassAt = '', lastSwapAt = '', tailLagP99Ms } = operations ?? {};
  const lastMs = Date.parse(lastBypassAt);
  const isQuiet = Date.parse(run.finishedAt) - lastMs > swapMsMax;
  return isQuiet && lastMs <= Date.parse(lastSwapAt) + swapMsMax + (tailLagP99Ms ?? 0);
}

/**
 * Where clients use the agent of their host, the report from before the swaps has seen few reads, and it cannot be made again. The
 * second report then has to show by itself that nothing differs.
 */
function lacksOnlyBaseline({ name, verdict }: Metric, a: Report, b: Report, limits: DiffLimits): boolean {
  const isThin = a.run.mode === 'shadow' && a.totals.compared < limits.comparisonsMin;
  const isOfReads = /^(persistent|uncompared|source-latency)/.test(name);
  return verdict === 'unknown' && isThin && isOfReads && lastingCount(b) === 0;
}

/** Whether both reports count responses, and one of them compares no reads, as after the cutover. */
function isJudgedByResponses(a: Report, b: Report): boolean {
  const hasNone = [a, b].some((report) => comparedRules(report).length === 0);
  return a.responses !== undefined && b.responses !== undefined && hasNone;
}

/** What only one of the phases measures is neither missing nor better in the other. Staleness has metrics of its own. */
function saysSomething({ name, verdict, hasRisen = false }: Judged): boolean {
  return verdict === 'same' || (name !== 'gate:staleness' && (verdict === 'worse' || hasRisen));
}

function asSame(metric: Metric): Metric {
  return { ...metric, verdict: 'same', why: '', isMinor: false };
}

/** Returns the metric as worse if B has a new difference of its kind, however little its rate has changed. */
function withNewDifferences(
  metric: Judged,
  a: Report,
  b: Report,
  newDifferences: readonly ReportDifference[],
): Judged {
  const isOwn = (each: ReportDifference): boolean =>
    metric.name === (breaksGuarantee(each) ? each.mismatch : 'persistent');
  const added = newDifferences.filter(isOwn).length;
  const [before, after] = metric.name === 'persistent' ? [lastingCount(a), lastingCount(b)] : [0, 0];
  if (added === 0 && (before > 0 || after === 0)) return metric;
  const worse = { ...metric, verdict: 'worse', why: '', isAbsent: false, isMinor: false } as const;
  const entries = (many: number): string => plural(many, 'entry', 'entries');
  const [was = 0, is = 0] = [a, b].map((report) => differencesOf(report).filter(isOwn).length);
  const sides =
    added > 0
      ? { a: entries(was), b: `${entries(is)} (${count(added)} new)` }
      : { a: count(before), b: count(after) };
  const change =
    after > before ? `${count(before)} before, ${count(after)} after` : `${sides.a} before, ${sides.b} after`;
  // Rates that do not show the change would contradict the verdict.
  return { ...worse, ...(metric.verdict !== 'worse' && sides), change };
}

/** Empty also where that cannot be told: A has lasting differences, and its keys cannot be matched or are not all listed. */
function newDifferencesOf(a: Report, b: Report): readonly ReportDifference[] {
  const [before, after] = [differencesOf(a), differencesOf(b)];
  if (before.length + lastingCount(a) === 0) return after;
  const listed = before.reduce((sum, { reads }) => sum + Math.max(1, reads ?? 1), 0);
  if (whyApart(a, b) !== undefined || listed < lastingCount(a)) return [];
  const known = new Set(before.map(idOf));
  return after.filter((each) => !known.has(idOf(each)));
}

function idOf({ entry, key }: ReportDifference): string {
  return `${entry} ${key.hmac}`;
}

/** The metrics that a report has measured, and that could not be judged. */
export function unjudgedOf({ metrics }: Pick<Comparison, 'metrics'>): readonly Metric[] {
  return metrics.filter(({ verdict, isAbsent }) => verdict === 'unknown' && !isAbsent);
}

/** Whether nothing is worse, while minor metrics could not be judged or changes are listed. People are then told neither SAME nor BETTER. */
export function isPartial(comparison: Comparison): boolean {
  return (
    comparison.exitCode === 0 &&
    (unjudgedOf(comparison).length > 0 || (comparison.result === 'same' && comparison.listed.length > 0))
  );
}

function overall(
  a: Report,
  b: Report,
  metrics: readonly Metric[],
  limits: DiffLimits,
): { result: MetricVerdict; reasons: readonly string[] } {
  const of = (verdict: MetricVerdict): readonly Metric[] =>
    metrics.filter((each) => each.verdict === verdict);
  const worse = of('worse').map((each) => `${each.title}: ${each.change}`);
  if (worse.length > 0) return { result: 'worse', reasons: worse };
  if (a.run.id === b.run.id && metrics.every((each) => each.verdict === 'same' || each.isAbsent))
    return { result: 'same', reasons: [] };
  const isByResponses = isJudgedByResponses(a, b);
  const isCensus = a.run.mode === 'sweep' && b.run.mode === 'sweep';
  const few = Math.min(
    ...(isCensus ? [a, b] : [b]).map(({ responses = [], totals }) =>
      isByResponses ? total(responses) : totals.compared,
    ),
  );
  if (few < (isCensus ? 1 : limits.comparisonsMin)) {
    const reason = `${isCensus ? 'One' : 'The second'} report has ${plural(few, isByResponses ? 'response' : 'comparison')}, and needs ${count(isCensus ? 1 : limits.comparisonsMin)}.`;
    return { result: 'unknown', reasons: [reason] };
  }
  const unknown = unjudgedOf({ metrics }).filter((each) => !each.isMinor);
  if (unknown.length > 0)
    return { result: 'unknown', reasons: unknown.map((each) => `${each.title}: ${each.why}`) };
  const better = of('better').map((each) => `${each.title}: ${each.change}`);
  return { result: better.length > 0 ? 'better' : 'same', reasons: better };
}

function keySets(a: Report, b: Report): KeySets {
  const why = whyApart(a, b);
  if (why !== undefined) return { known: false, why };
  const [before, after] = [persistentOf(a), persistentOf(b)];
  const only = (of: ReadonlyMap<string, ShownSample>, has: (id: string) => boolean): readonly ShownSample[] =>
    [...of].filter(([id]) => has(id)).map(([, shown]) => shown);
  return {
    known: true,
    appeared: only(after, (id) => !before.has(id)),
    gone: only(before, (id) => !after.has(id)),
    same: only(after, (id) => before.has(id)),
  };
}

function whyApart(a: Report, b: Report): string | undefined {
  const [x, y] = [a.run.redaction, b.run.redaction];
  if (x.secretId !== undefined && y.secretId !== undefined)
    return x.secretId === y.secretId ? undefined : 'Keys were hashed under different secrets.';
  if (x.secret === y.secret && x.secret !== 'per-run' && x.secret !== 'several') return undefined;
  return 'Keys were not hashed under one named secret.';
}

function persistentOf(report: Report): ReadonlyMap<string, ShownSample> {
  return new Map(
    differencesOf(report).map((each) => [
      idOf(each),
      { key: keyText(each), hmac: each.key.hmac, mismatch: each.mismatch },
    ]),
  );
}

function refOf(report: Report): RunRef {
  const { run, verdict, totals } = report;
  return {
    id: run.id,
    startedAt: run.startedAt,
    finishedAt: run.finishedAt,
    verdict: verdict.result,
    compared: totals.compared,
    traffic: report.responses && trafficOf(report.responses),
    consistency: consistencyOf(report),
    phases: phasesOf(report),
  };
}
