import { chanceOfRise, isByFewerOthers, shareOf as rateOf, type Share } from '../evidence/statistics.ts';
import type { Report } from '../model.ts';
import {
  addCounts,
  classOf,
  hitsOf,
  isNothingFound,
  isTiming,
  talliesOf,
  type Counts,
  type Tally,
} from './outcomes.ts';
import { rowsOf, type Subject, type Subjects } from './subject-model.ts';
import { isAsAtConsul, type Finding } from './subject-text.ts';

// The diff of subjects has one rule: a subject's share of an outcome has changed by more than chance, allowing for the number of
// comparisons. This file finds every such change, and then says which of them are harm.

/** The chance that a diff of equal windows finds any change, if requests are independent. */
const falseAlarmChance = 0.001;
/** Requests are not independent, so among millions any drift would count. The odds of an outcome must change by this factor. */
const oddsFactorMin = 1.5;
/** A write pause or an election delays many requests at once, and a balancer shifts clients between gateways. */
const wideRiseMin = 0.25;
/** Without a first window, fewer may be somebody's typing errors. */
const hitsMin = 10;
/** A job may fail in bursts every day, so a run counts only if it is this many times as long as any before. */
const runFactorMin = 3;
const doubtfulMin = 3;

/** `doubtful`: all of very few requests went wrong. `as-at-consul`: a new client gets what Consul gives it. */
export type Verdict = 'worse' | 'better' | 'explained' | 'as-at-consul' | 'doubtful';
export type Change = Finding & { readonly verdict: Verdict };

/** A subject of the second report, with its outcomes by kind of request in both windows. */
interface Pair {
  readonly subject: Subject;
  readonly was: Subject | undefined;
  readonly now: ReadonlyMap<string, Tally>;
  readonly before: ReadonlyMap<string, Tally>;
}

interface Windows {
  /** By the ids of the second report. */
  readonly pairs: ReadonlyMap<string, Pair>;
  /** All hosts of the first window together. */
  readonly fleet: ReadonlyMap<string, Tally>;
  readonly comparisons: number;
  readonly lengthRatio: number;
  readonly a: Subjects;
  readonly b: Subjects;
}

/** One outcome of one kind of a subject's requests. */
interface Case extends Finding {
  readonly pair: Pair;
  readonly windows: Windows;
}

type WithSubjects = Pick<Report, 'run'> & { readonly subjects: Subjects };

/** `keyOf`: equal for the same subject in both reports. */
export function changesOf(
  first: WithSubjects,
  second: WithSubjects,
  keyOf: (subject: Subject) => string,
): readonly Change[] {
  const [a, b] = [first.subjects, second.subjects];
  const hasDetails = a.isDetailed === true && b.isDetailed === true;
  const earlier = new Map(rowsOf(a).map((each) => [keyOf(each), each]));
  const pairs = (hasDetails ? rowsOf(b) : b.rows).map((row): Pair => {
    const was = earlier.get(keyOf(row));
    // A token that no longer exists has its name only in the first report.
    const subject = { ...row, name: row.name ?? was?.name, description: row.description ?? was?.description };
    const before = talliesOf(was ?? { counts: {} }, hasDetails ? 'all' : 'none');
    return { subject, was, before, now: talliesOf(row, hasDetails ? 'all' : 'causes') };
  });
  const windows: Windows = {
    pairs: new Map(pairs.map((pair) => [pair.subject.id, pair])),
    fleet: talliesOf(sumOfRows(a.rows.filter(({ type }) => type === 'host'))),
    comparisons: pairs
      .flatMap(({ now }) => [...now.values()])
      .reduce((sum, { outcomes }) => sum + Math.max(1, outcomes.size), 0),
    lengthRatio: second.run.durationMs / first.run.durationMs,
    a,
    b,
  };
  return pairs
    .flatMap((pair) => casesOf(pair, windows))
    .flatMap((each) => {
      const found = verdictOf(each);
      const verdict =
        (found === 'worse' || found === 'doubtful') && isConsulsAnswer(each) ? 'as-at-consul' : found;
      const { pair: _, windows: __, ...finding } = each;
      return verdict === undefined ? [] : { ...finding, verdict };
    });
}

function casesOf(pair: Pair, windows: Windows): readonly Case[] {
  const { subject } = pair;
  return [...pair.now].flatMap(([kind, now]) => {
    const before = pair.before.get(kind);
    // Lost sessions and late changes have metrics of their own.
    const outcomes = [...new Set([...now.outcomes.keys(), ...(before?.outcomes.keys() ?? [])])].filter(
      (outcome) =>
        classOf(outcome) !== 'served' &&
        outcome !== 'lost' &&
        kind !== 'change' &&
        !(kind === 'session' && isNothingFound(outcome)),
    );
    return outcomes.map((outcome) => ({
      subject,
      kind,
      outcome,
      now: shareOf(now, outcome),
      // A report of release 0.7 counts a name that has vanished as absent.
      before: before && shareOf(before, outcome, outcome === 'vanished' ? 'absent' : ''),
      seen: subject.seen?.[`${kind}:${outcome}`],
      pair,
      windows,
    }));
  });
}

function verdictOf(each: Case): Verdict | undefined {
  const { now, before, outcome } = each;
  if (!isComparable(each)) return undefined;
  const isExplained = classOf(outcome) === 'explained' || isOrdinary(each);
  if (before === undefined ? arrivesWith(each) : hasBegun(before, each))
    return isExplained ? 'explained' : 'worse';
  if (before !== undefined && hasRisen(before, now, each))
    return isExplained || isByFewerOthers(before.hits, now, each.windows.lengthRatio) ? 'explained' : 'worse';
  if (before !== undefined && hasRisen(now, before, each))
    return !isExplained && isServedBetter(each) ? 'better' : 'explained';
  const isAllWrong = now.hits === now.of && now.of >= doubtfulMin && (before?.hits ?? 0) === 0;
  return isAllWrong && !isExplained && (before !== undefined || now.of < hitsMin) ? 'doubtful' : undefined;
}

/** Whether both windows were able to count the outcome. */
function isComparable({ pair, kind, outcome, now, before, windows: { a, b } }: Case): boolean {
  // The client may have been at a gateway that counted nobody.
  if (before === undefined && a.uncounted.length > 0) return false;
  if (outcome === 'filtered') {
    // What nobody could check may have been filtered.
    const lower = before !== undefined && rateOf(before) > rateOf(now) ? pair.now : pair.before;
    return lower.get(kind)?.outcomes.has('unchecked') !== true;
  }
  // Without causes, a drained queue looks like lost data. So only a large change counts.
  if (classOf(outcome) === 'empty' && (b.isDetailed !== true || (a.isDetailed !== true && now.hits === 0)))
    return b.isDetailed !== true && before !== undefined && Math.abs(rateOf(now) - rateOf(before)) >= 0.5;
  return true;
}

function hasRisen(from: Share, to: Share, each: Case): boolean {
  const [x, y] = [rateOf(from), rateOf(to)];
  return (
    y > x + riseMinOf(each) &&
    y * (1 - x) >= oddsFactorMin * x * (1 - y) &&
    chanceOfRise(from, to) * each.windows.comparisons < falseAlarmChance
  );
}

/** The same rule for the latest run of the outcome, against all requests before it. */
function hasBegun(before: Share, each: Case): boolean {
  const { seen, now, pair, kind, outcome, windows } = each;
  if (seen?.run === undefined || seen.last < windows.b.since || isAboutGateway(each)) return false;
  if (isTiming(outcome) && !seen.isOngoing) return false;
  const hits = Math.min(seen.run.hits, now.hits);
  const of = Math.min(Math.max(hits, seen.run.of), now.of - (now.hits - hits));
  const usual = Math.min(before.hits, pair.was?.seen?.[`${kind}:${outcome}`]?.longestRun ?? Infinity);
  const rest = { hits: before.hits + now.hits - hits, of: before.of + now.of - of };
  return hits >= Math.max(hitsMin, runFactorMin * usual) && hasRisen(rest, { hits, of }, each);
}

/**
 * A subject without a first window is compared with those that it continues: a new host against its token, and a new token against
 * its host. Errors are also compared with the fleet's.
 */
function arrivesWith(each: Case): boolean {
  const { now, kind, outcome, windows } = each;
  if (now.hits < hitsMin || rateOf(now) <= riseMinOf(each) || isAboutGateway(each)) return false;
  const usual = clientsOf(each).map(({ before }) => before.get(kind));
  if (classOf(outcome) === 'failed') usual.push(windows.fleet.get(kind));
  return usual.every(
    (tally) => tally?.outcomes.has(outcome) !== true || hasRisen(shareOf(tally, outcome), now, each),
  );
}

/**
 * A token that Consul treats alike has lost nothing if it is new, or comes unchanged from a new host. But it may have replaced one that
 * was served: its host, service or prefix is then served much less than before.
 */
function isConsulsAnswer(each: Case): boolean {
  const { seen, pair, kind, windows } = each;
  const token = windows.pairs.get(seen?.by[0] ?? '');
  const isNewHost = windows.pairs.get(seen?.by[1] ?? '')?.before.has(kind) === false;
  const isUnchanged = isNewHost && token?.subject.seen?.[`${kind}:${each.outcome}`]?.hasSameRights === true;
  if (!isAsAtConsul(each, token?.subject) || (token?.before.has(kind) === true && !isUnchanged)) return false;
  const usual = servedOf(pair.before.get(kind)) * Math.min(1, windows.lengthRatio);
  return isAboutGateway(each) || servedOf(pair.now.get(kind)) >= usual / 2;
}

function servedOf(tally: Tally | undefined): number {
  return hitsOf(tally, (each) => classOf(each) === 'served');
}

/**
 * Clients ask for names that do not exist, and list what they may see only in part. A name that was never found is no harm. Where
 * that is not known, a miss is harm only if it is new for its client.
 */
function isOrdinary(each: Case): boolean {
  const { subject, kind, outcome, before, seen } = each;
  const isNew = before === undefined || clientsOf(each).some((client) => !client.before.has(kind));
  if (outcome === 'filtered') return isAboutGateway(each) || (isNew && seen?.about !== 'service');
  // A service without a healthy instance. Its clients are judged by themselves.
  if (subject.type === 'service' && classOf(outcome) === 'empty') return before === undefined;
  if (outcome !== 'absent') return outcome === 'never';
  // In a report of release 0.7, a miss of DNS that a filter by tag has caused has no name. A typing error must not hide it.
  const isSuch = (miss: string): boolean => isNothingFound(miss) && (kind !== 'dns' || miss !== 'never');
  const hadSuch = (client: Pair): boolean => hitsOf(client.before.get(kind), isSuch) > 0;
  const hasToken = clientsOf(each).some(
    (client) => client.subject.type === 'token' && client.subject.name !== 'anonymous',
  );
  const isClient =
    subject.type === 'token' || subject.type === 'host' || (subject.type === 'prefix' && !hasToken);
  return !isClient || isNew || hadSuch(each.pair);
}

/** An outcome also falls when another one takes its place. */
function isServedBetter({ pair, kind }: Case): boolean {
  const served = (tally: Tally | undefined): number => servedOf(tally) / (tally?.of ?? 1);
  return served(pair.now.get(kind)) > served(pair.before.get(kind));
}

/** The token and the host of the example, apart from the subject itself. */
function clientsOf({ seen, subject, windows }: Case): readonly Pair[] {
  return (seen?.by ?? []).flatMap((id) => (id === subject.id ? [] : (windows.pairs.get(id) ?? [])));
}

function isAboutGateway({ subject }: Case): boolean {
  return subject.type === 'gateway';
}

function riseMinOf(each: Case): number {
  return isTiming(each.outcome) || isAboutGateway(each) ? wideRiseMin : 0;
}

function shareOf({ of, outcomes }: Tally, outcome: string, also = ''): Share {
  return { hits: (outcomes.get(outcome) ?? 0) + (outcomes.get(also) ?? 0), of };
}

function sumOfRows(rows: readonly Subject[]): Pick<Subject, 'counts' | 'details'> {
  const [counts, details]: [Counts, Counts] = [{}, {}];
  for (const row of rows) {
    addCounts(counts, row.counts);
    addCounts(details, row.details ?? {});
  }
  return { counts, details };
}
