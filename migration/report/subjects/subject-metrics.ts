import { count } from '../../../compat/text/format.ts';
import { groupBy } from '../counts.ts';
import { chanceOfRise } from '../evidence/statistics.ts';
import type { Metric } from '../judge-metric.ts';
import type { Report } from '../model.ts';
import { addCounts, classOf, countOf, type Counts, mainOutcome, sumOf, talliesOf } from './outcomes.ts';
import type { Subject } from './subject-model.ts';
import {
  harmsOf,
  losingHosts,
  lostOf,
  lostText,
  subjectsText,
  type Harm,
  type Unserved,
} from './subject-text.ts';

// Who was served in the first report, and is not in the second.

/** The chance that a diff of healthy windows names any subject, if requests are independent. */
const falseAlarmChance = 0.001;
/** A subject that is served half of the time must not be named for a small drift. */
const riseMin = 0.25;
/** A client is steady if it made so many requests, and would have made a third as many in the second window. */
const steadyMin = 30;

interface Share {
  readonly unserved: number;
  readonly of: number;
}

/** The one rule: mostly served before, mostly not now, and not by chance among `judged` comparisons. */
function hasTurned(before: Share, now: Share, judged: number): boolean {
  const [x, y] = [before.unserved / before.of, now.unserved / now.of];
  return (
    x < 0.5 &&
    y > 0.5 &&
    y - x >= riseMin &&
    chanceOfRise(before.unserved, before.of, now.unserved, now.of) * judged < falseAlarmChance
  );
}

export interface SubjectChanges {
  readonly metrics: readonly Metric[];
  /** Every subject that the metrics are about. Their texts name only a few. */
  readonly harmed: readonly (Omit<Subject, 'counts'> & { readonly kind: string })[];
  /** Changes that are no regression. */
  readonly listed: readonly string[];
}

export function subjectChangesOf(a: Report, b: Report): SubjectChanges {
  if (a.subjects === undefined || b.subjects === undefined) {
    const isOneSided = a.subjects !== b.subjects;
    const listed = isOneSided
      ? ['Tokens, hosts and services are not compared, because one report does not count them.']
      : [];
    return { metrics: lostSessions(a, b), harmed: [], listed };
  }
  const { secretId } = a.run.redaction;
  const hasOneSecret = secretId !== undefined && secretId === b.run.redaction.secretId;
  const keyOf = ({ type, id, name }: Subject): string =>
    hasOneSecret || name === undefined ? id : `${type} ${name}`;
  const earlier = new Map([...a.subjects.rows, ...regionsOf(a)].map((each) => [keyOf(each), each]));
  const later = new Set(b.subjects.rows.map(keyOf));
  const pairs = [...b.subjects.rows, ...regionsOf(b)].flatMap((row) => {
    const was = earlier.get(keyOf(row));
    // A token that no longer exists has its name only in the first report.
    return was === undefined ? [] : [{ was, subject: { ...was, ...row } }];
  });
  const judged = pairs.flatMap(({ was, subject }) => {
    const tallies = talliesOf(was.counts);
    return [...talliesOf(subject.counts)].flatMap(([kind, now]): Required<Unserved>[] => {
      const before = tallies.get(kind);
      return before === undefined ? [] : [{ subject, kind, before, now }];
    });
  });
  // Lost sessions have a metric of their own.
  const open = judged.filter(({ now }) => now.unserved > 0 && mainOutcome(now) !== 'lost');
  const turned = new Set(open.filter(({ before, now }) => hasTurned(before, now, judged.length)));
  const doubtful = open.filter(
    (each) =>
      !turned.has(each) &&
      each.before.unserved === 0 &&
      each.before.of >= 3 &&
      each.now.unserved === each.now.of &&
      each.now.of >= 3,
  );

  const ended = (type: string, outcome: string): readonly Subject[] =>
    pairs
      .filter(
        ({ was, subject }) =>
          subject.type === type && countOf(subject.counts, outcome) > 0 && countOf(was.counts, 'ok') > 0,
      )
      .map(({ subject }) => subject);
  const scale = Math.min(1, (3 * b.run.durationMs) / Math.max(1, a.run.durationMs));
  const silent = a.subjects.rows.filter(
    (each) =>
      (each.type === 'token' || each.type === 'host') &&
      sumOf(each.counts) * scale >= steadyMin &&
      !later.has(keyOf(each)),
  );
  const lists = [
    ['Gone silent', silent],
    ['Logged out or expired, and still used', ended('token', 'logged-out')],
    ['Deregistered, and still asked for', ended('service', 'unregistered')],
  ] as const;
  return {
    metrics: [...harmsOf([...turned]).map(metricOf), ...lostSessions(a, b)],
    harmed: [...turned].map(({ subject: { type, id, name, description }, kind }) => ({
      type,
      id,
      name,
      description,
      kind,
    })),
    listed: [
      ...harmsOf(doubtful).map(
        ({ who, what, before }) => `Too few requests to judge. ${who}: ${what}. Before: ${before}.`,
      ),
      ...lists.flatMap(([title, subjects]) =>
        subjects.length === 0 ? [] : `${title}: ${subjectsText(subjects)}.`,
      ),
      ...(hasOneSecret
        ? []
        : ['The reports have different secrets, so only subjects with names are compared.']),
    ],
  };
}

/** The gateways of a region together, each of which may have seen too few changes. */
function regionsOf({ subjects, gateways = [] }: Report): readonly Subject[] {
  const regions = groupBy(gateways, ({ region }) => region);
  const rows = (subjects?.rows ?? []).filter(({ type }) => type === 'gateway');
  return (regions.length < 2 ? [] : regions).map((members) => {
    const counts: Counts = {};
    for (const row of rows) if (members.some(({ name }) => name === row.name)) addCounts(counts, row.counts);
    const name = members[0]?.region ?? '';
    return { type: 'region', id: `region ${name}`, name, counts };
  });
}

function metricOf(harm: Harm): Metric {
  const { kind, outcome, who, what, before, also } = harm;
  return {
    name: `subjects:${kind}:${outcome}`,
    title: who,
    verdict: 'worse',
    a: before,
    b: what,
    change: `${what}. Before: ${before}${also}`,
    why: '',
    cause: causeOf(harm),
    isAbsent: false,
    isMinor: false,
  };
}

function causeOf({ kind, outcome }: Harm): string {
  if (outcome === 'late')
    return 'a gateway, or a link between gateways, is slow (`grapevine status` shows who is behind)';
  if (outcome === '403')
    return 'a token has lost a permission, or no longer exists (`consul acl token read` shows it)';
  if (classOf(outcome) === 'refused' && outcome !== 'hidden')
    return 'a setting forbids these requests, or the client has changed them';
  if (classOf(outcome) === 'failed')
    return 'these requests do not reach Consul or a leader, or exceed a limit (see the logs of the host and its gateway)';
  if (kind === 'dns')
    return 'the DNS token (`acl.tokens.dns`) lacks a permission, or a service has no healthy instance';
  return kind === 'catalog-read' || kind === 'query'
    ? 'a token may no longer read a service or its nodes, or the service has no healthy instance'
    : 'what the client asks for was deleted, or its token may no longer see it';
}

function lostIn(hosts: readonly Subject[]): number {
  return hosts.reduce((sum, each) => sum + lostOf(each), 0);
}

/** One lost session costs its client a lock, while all its other requests are served. So sessions are counted, not their share. */
function lostSessions(a: Report, b: Report): readonly Metric[] {
  const [before, after] = [losingHosts(a), losingHosts(b)];
  if (after.length === 0) return [];
  const isCounted = a.subjects?.uncounted.length === 0;
  const was = !isCounted ? 'not counted' : count(lostIn(before));
  const change = `${lostText(after)}: their renewals got 404. Before: ${was}`;
  const metric = {
    name: 'lost-sessions',
    title: 'Lost sessions',
    a: was,
    b: count(lostIn(after)),
    change,
    why: '',
    isAbsent: false,
    isMinor: false,
  };
  if (!isCounted) return [{ ...metric, verdict: 'unknown', why: `${change}.` }];
  const scale = Math.max(1, b.run.durationMs / Math.max(1, a.run.durationMs));
  // Where sessions are lost every day, the fleet or its worst host must lose clearly more.
  const exceeds = (now: number, usual: number): boolean => now >= 3 * usual * scale + 2;
  const isWorse =
    before.length === 0 ||
    exceeds(lostIn(after), lostIn(before)) ||
    exceeds(lostIn(after.slice(0, 1)), lostIn(before.slice(0, 1)));
  const cause =
    'an agent was restarted or cut off, a check of its node failed, or renewals came too late (see the log of that host)';
  return [isWorse ? { ...metric, verdict: 'worse', cause } : { ...metric, verdict: 'same' }];
}
