import { count } from '../../compat/text/format.ts';
import { isRefusal, timeClassesMs } from '../../compat/wire/response-counts.ts';
import { groupBy } from './counts.ts';
import { wilson95 } from './evidence/intervals.ts';
import { chanceOfRise, isByFewerOthers, shareOf, type Share } from './evidence/statistics.ts';
import type { Judged } from './judge-metric.ts';
import type { Report } from './model.ts';
import { msText } from './number-text.ts';
import {
  gotText,
  hitsSentence,
  interruptedGateways,
  isConflict,
  isFailure,
  isMost,
  isUnknownName,
  kindTitle,
  ownFailures,
  total,
  valuesOf,
  type IsHit,
  type Responses,
} from './responses.ts';
import type { DiffLimits } from './thresholds.ts';
import { predictedMs, slowdownOf } from './staleness-metrics.ts';

// The responses of two reports as metrics of their diff: for each kind of request, the rate of each harm.

interface Harm {
  readonly name: string;
  readonly isHit: IsHit;
  /** What counts in the first window. If omitted: the same. */
  readonly wasHit?: IsHit;
  /** The responses among which it is counted. If omitted: all. */
  readonly among?: IsHit;
  /** The responses that may only have moved from another gateway, unless the fleet has more such harm. If omitted: none. */
  readonly mayHaveMoved?: IsHit;
  readonly riseMin: number;
  /** Whether a rise counts only if the first window says what is usual. */
  readonly needsBaseline?: boolean;
  /** Whether it is harm even if the first window cannot say what is usual. */
  readonly isClear: (hits: Responses, rows: Responses) => boolean;
  readonly text: (hits: Responses) => string;
  /** By who made most of the responses, and what they were. */
  readonly cause: (by: string, outcome: string) => string;
}

/** Fewer requests without a hit do not say what is usual. */
const baselineMin = 30;
/** A rise counts if chance would explain it less often. A harm that never occurred before needs less proof. */
const [chanceMax, chanceOfNewMax] = [0.01, 0.05];
const shareRiseMin = 0.05;

const failureCauses = new Map([
  ['consul', 'Consul, or a proxy before it, fails these requests'],
  ['gateway two-owners', 'a transaction has keys of two zones, or of both Consul and the gateways'],
  ['gateway 409', 'a snapshot or another request needs data of both Consul and the gateways'],
  ['agent', 'light agents could not reach a gateway, or got no usable response'],
]);

function failures({ rateEffectMin }: DiffLimits): Harm {
  return {
    name: 'failed',
    isHit: isFailure,
    riseMin: rateEffectMin,
    // Consul also responds with 500 to a client's mistake, such as an ended session.
    isClear: (hits, rows) =>
      wilson95(total(hits), total(rows))[0] > 0.01 &&
      (total(hits) >= 3 || hits.some(({ by }) => by !== 'consul')),
    text: gotText,
    cause: (by, outcome) =>
      failureCauses.get(`${by} ${outcome}`) ??
      failureCauses.get(by) ??
      'the gateways could not reach Consul or a leader, or a limit of theirs was exceeded',
  };
}

const refusals: Harm = {
  name: 'refused',
  isHit: isRefusal,
  riseMin: shareRiseMin,
  isClear: isMost,
  text: gotText,
  cause: () => 'a token lacks a permission, or a setting forbids these requests',
};

/** For reports of releases that count no subjects, or no details of them. */
const unknownNames: Harm = {
  name: 'unknown-names',
  isHit: isUnknownName,
  riseMin: 0.5,
  isClear: (hits, rows) => isMost(hits, rows) && total(hits) === total(rows),
  text: gotText,
  cause: () => 'the DNS token lacks a permission, or services have no healthy instance',
};

export const slowConsul = 'Consul, or the link to it, is slow';

/**
 * The share of responses above each bound is compared with the first window's share above half of it: above 200 ms now with above
 * 100 ms then. So a small shift across a bound does not count.
 */
const delaysOf = (unexplainedMs: (row: Responses[number]) => number): readonly Harm[] =>
  timeClassesMs
    .filter((ms) => ms >= 100)
    .map((ms): Harm => ({
      name: 'slow',
      among: ({ fromMs }) => fromMs !== null,
      // The time at a light agent depends on its distance, and a distant one may change its gateway.
      mayHaveMoved: ({ by }) => by === 'agent',
      isHit: (row) => unexplainedMs(row) >= ms,
      wasHit: ({ fromMs }) => (fromMs ?? 0) >= ms / 2,
      riseMin: shareRiseMin,
      // Before the swaps, a kind may have only an operator's few quick requests, and none that waits for another region.
      needsBaseline: ms < 800,
      isClear: (hits, rows) => ms >= 800 && total(hits) >= Math.max(5, shareRiseMin * total(rows)),
      text: (hits) => `took ${msText(Math.min(...hits.map(({ fromMs }) => fromMs ?? ms)))} or longer`,
      cause: (by) =>
        by === 'consul' ? slowConsul : 'the gateways are busy, or wait for Consul or for each other',
    }));

export function responseMetricsOf(first: Report, second: Report, limits: DiffLimits): readonly Judged[] {
  const [a, b] = [withoutEnded(first), withoutEnded(second)];
  // Detailed subjects know whether a name was found before.
  const isDetailed = a.subjects?.isDetailed === true && b.subjects?.isDetailed === true;
  const slowdown = slowdownOf(a, b);
  const delays = delaysOf(
    ({ fromMs, kind, gateway }) =>
      ((fromMs ?? 0) - (/write|txn|session/.test(kind) ? predictedMs(a, b, gateway) : 0)) / slowdown,
  );
  const ofKinds = valuesOf(b.responses ?? [], 'kind').flatMap((kind) => {
    const judged = (harm: Harm): Judged => judgeHarm(harm, kind, a, b);
    const others = [[refusals], isDetailed ? [] : [unknownNames], delays].flatMap(
      (harms) => harms.map(judged).find(({ verdict }) => verdict === 'worse') ?? [],
    );
    return [judged(failures(limits)), ...others];
  });
  return [...interruptions(a, b), ...ofKinds];
}

/** Leaves out the 403 of tokens that were logged out, and the NXDOMAIN of services that were deregistered. */
function withoutEnded(report: Report): Report {
  const left = new Map<string, number>();
  for (const { type, name, counts } of report.subjects?.rows ?? [])
    if (type === 'gateway')
      for (const [key, many] of Object.entries(counts)) left.set(`${name} ${key}`, many);
  const responses = report.responses?.flatMap((row) => {
    const end = row.outcome === '403' ? 'logged-out' : isUnknownName(row) ? 'unregistered' : undefined;
    if (end === undefined) return row;
    const key = `${row.gateway} ${row.kind}:${end}`;
    const excused = Math.min(row.count, left.get(key) ?? 0);
    left.set(key, (left.get(key) ?? 0) - excused);
    return excused === row.count ? [] : { ...row, count: row.count - excused };
  });
  return { ...report, responses };
}

/** A gateway that is away counts nothing, while its clients fail. A gateway that is still away has a metric of its own. */
function interruptions(a: Report, b: Report): readonly Judged[] {
  const before = interruptedGateways(a);
  const after = interruptedGateways(b, a).filter((name) => b.coverage.absent?.includes(name) !== true);
  if (after.length === 0) return [];
  const names = after.join(', ');
  const sides = { a: before.join(', ') || 'none', b: names, change: names };
  const shared = {
    name: 'interrupted-gateways',
    title: 'gateways that were restarted or unreachable',
    ...sides,
  };
  return a.responses !== undefined && after.length > before.length
    ? [{ ...shared, verdict: 'worse', cause: `a gateway was restarted or unreachable (${names})` }]
    : [{ ...shared, verdict: 'unknown', why: `Requests to ${names} may have failed uncounted.` }];
}

function judgeHarm(harm: Harm, kind: string, a: Report, b: Report): Judged {
  const { isHit, wasHit = isHit, among = () => true, mayHaveMoved = () => false, riseMin } = harm;
  const rowsOf = ({ responses = [] }: Report): Responses =>
    responses.filter((row) => row.kind === kind && among(row));
  const [before, after] = [rowsOf(a), rowsOf(b)];
  const [x, y] = [rateIn(before, isHit), rateIn(after, isHit)];
  const hits = after.filter(isHit);
  const isCounted = a.responses !== undefined;
  const was = isCounted ? `${count(x.hits)} of ${count(x.of)}` : 'not counted';
  const is =
    y.hits === 0 ? `0 of ${count(y.of)} ${harm.name}` : hitsSentence(b, after, hits, harm.text(hits));
  const change = `${is}. Before: ${was}`;
  const metric = { name: `responses:${kind}:${harm.name}`, title: kindTitle(kind), a: was, b: is, change };

  const hasRisenAt = (isThere: IsHit, min = riseMin): boolean =>
    (harm.needsBaseline !== true || x.of >= baselineMin) &&
    hasRisen(rateIn(before.filter(isThere), wasHit), rateIn(after.filter(isThere), isHit), min);
  const hasRisenAtAll = hasRisenAt(() => true, 0);
  // Such a refusal is no matter of chance: that request fails every time.
  const isRefused: IsHit = (row) => isConflict(row) && row.by === 'gateway';
  const isWorse =
    (isHit === isFailure && hits.some(isRefused) && !before.some(isRefused)) ||
    (x.of < baselineMin && !before.some(wasHit) && harm.isClear(hits, after)) ||
    hasRisenAt(() => true) ||
    valuesOf(hits, 'gateway').some((name) =>
      hasRisenAt((row) => row.gateway === name && (hasRisenAtAll || !mayHaveMoved(row))),
    ) ||
    groupBy(b.gateways ?? [], ({ region }) => region).some((region) =>
      hasRisenAt(({ gateway }) => region.some(({ name }) => name === gateway)),
    );
  // A report of 0.4 counts only the gateways' own errors. Other harm may have been there before, unless most requests fail.
  const isNew =
    isCounted ||
    (isHit === isFailure && (isMost(hits, after) || (a.coverage.failed === 0 && ownFailures(hits) > 0)));
  const isDiluted = isHit === isRefusal && isByFewerOthers(x.hits, y, b.run.durationMs / a.run.durationMs);
  if (isNew && isWorse && !isDiluted)
    return {
      ...metric,
      verdict: 'worse',
      cause: harm.cause(valuesOf(hits, 'by')[0] ?? '', valuesOf(hits, 'outcome')[0] ?? ''),
    };
  if (shareOf(y) > 2 * shareOf(x) && shareOf(y) - shareOf(x) >= riseMin)
    return { ...metric, verdict: 'unknown', why: `${change}.` };
  return { ...metric, verdict: hasRisen(y, x, riseMin) ? 'better' : 'same' };
}

function hasRisen(x: Share, y: Share, riseMin: number): boolean {
  if (x.of === 0 || y.hits < 3 || shareOf(y) - shareOf(x) < riseMin) return false;
  return chanceOfRise(x, y) < (x.hits === 0 ? chanceOfNewMax : chanceMax);
}

function rateIn(rows: Responses, isHit: IsHit): Share {
  return { hits: total(rows.filter(isHit)), of: total(rows) };
}
