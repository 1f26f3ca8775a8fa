import { count, plural } from '../../../compat/text/format.ts';
import { groupBy } from '../counts.ts';
import type { Share } from '../evidence/statistics.ts';
import type { Report } from '../model.ts';
import { msText, timeText } from '../number-text.ts';
import { kindName } from '../../../compat/wire/response-counts.ts';
import { classOf, gravityOf, isNothingFound, slowMs, talliesOf } from './outcomes.ts';
import { rowsOf, type Sighting, type Subject } from './subject-model.ts';

// Sentences about subjects, and what one report says of them.

/** How often a subject has got one outcome, among its requests of one kind. */
export interface Finding {
  readonly subject: Subject;
  readonly kind: string;
  readonly outcome: string;
  readonly now: Share;
  /** Undefined: it sent no such request in the first window, or there is only one report. */
  readonly before?: Share | undefined;
  readonly seen: Sighting | undefined;
}

export type Named = Pick<Subject, 'type' | 'id' | 'name' | 'description'>;

const namesShown = 3;
const linesShown = 5;
/** Fewer may be somebody's typing errors. */
const hitsMin = 10;

function pluralOf(type: string): string {
  return type === 'prefix' ? 'prefixes' : `${type}s`;
}

function nameOf({ type, id, name, description }: Named): string {
  if (name === undefined) return `#${id.slice(0, 8)}`;
  const short = type === 'token' && name !== 'anonymous' ? `${name.slice(0, 8)}…` : name;
  return description ? `${short} (${description})` : short;
}

/** `token 5f1c07aa… (billing)`, `5 hosts (a, b, c and 2 more)`. */
export function subjectsText(subjects: readonly Named[]): string {
  return groupBy(subjects, ({ type }) => type)
    .map((same) => {
      const names = same.slice(0, namesShown).map(nameOf).join(', ');
      const type = same[0]?.type ?? '';
      const more = same.length > namesShown ? ` and ${count(same.length - namesShown)} more` : '';
      return same.length === 1
        ? `${type} ${names}`
        : `${plural(same.length, type, pluralOf(type))} (${names}${more})`;
    })
    .join(', ');
}

export const outcomeTexts = new Map([
  ['empty', 'an empty answer'],
  ['lost', '404'],
  ['hidden', 'NXDOMAIN for a name that the DNS token may not read'],
  ['absent', 'no result (ACLs are not the cause)'],
  ['deleted', 'no result'],
  ['never', 'no result for a name that was never found'],
  ['unregistered', 'no instance'],
  ['logged-out', '403'],
  ['denied', '"Permission denied"'],
  ['two-owners', '409 for keys of two owners'],
  ['false', '`false`'],
  ['contended', '`false`, because another client won'],
  ['filtered', 'a result that ACLs have filtered'],
  ['at-once', 'nothing new, without blocking'],
  ['behind', 'a response from a server that knew it was behind'],
  ['slow', `their response after ${msText(slowMs)} or more`],
]);

const misses = new Map([
  ['dns', 'NXDOMAIN'],
  ['kv-read', '404'],
]);

/** Subjects with one cause. */
export interface Harm {
  /** The kind that most of the requests have. */
  readonly kind: string;
  readonly outcome: string;
  /** The subjects of the type that explains it best. */
  readonly who: string;
  /** `64 of 64 reads of keys got 403`. */
  readonly what: string;
  readonly before: string;
  /** Since when, an example, and the subjects of other types, as sentences after another one. It may be empty. */
  readonly also: string;
}

function hitsOf(rows: readonly Finding[]): number {
  return rows.reduce((sum, { now }) => sum + now.hits, 0);
}

/** Clients say more about a harm than the gateways at which it happened. */
function isAboutGateway([first]: readonly Finding[]): boolean {
  return first?.subject.type === 'gateway';
}

/** Several outcomes of one subject and kind are shares of the same requests. */
function shareText(rows: readonly Finding[], side: 'now' | 'before'): string {
  const hits = rows.reduce((sum, row) => sum + (row[side]?.hits ?? 0), 0);
  const all = new Map(rows.map((row) => [`${row.subject.id} ${row.kind}`, row[side]?.of ?? 0]));
  const of = [...all.values()].reduce((sum, each) => sum + each, 0);
  return of === 0 ? 'no such request' : `${count(hits)} of ${count(of)}`;
}

/** Splits rows by the type of their subject. The type that explains them best comes first: the most hits among the fewest requests. */
function byType(rows: readonly Finding[]): readonly (readonly Finding[])[] {
  const requests = (same: readonly Finding[]): number => same.reduce((sum, { now }) => sum + now.of, 0);
  return groupBy(rows, ({ subject }) => subject.type).toSorted(
    (a, b) =>
      Number(isAboutGateway(a)) - Number(isAboutGateway(b)) ||
      hitsOf(b) - hitsOf(a) ||
      requests(a) - requests(b) ||
      a.length - b.length,
  );
}

function subjectsOf(rows: readonly Finding[]): readonly Subject[] {
  return [...new Map(rows.map(({ subject }) => [subject.id, subject])).values()];
}

function outcomeOf([first]: readonly Finding[]): string {
  return first?.outcome ?? '';
}

/**
 * One refusal or failure has one cause for all kinds of requests. A missing key and a missing service have not. But different
 * outcomes of one class have one cause if they hit the same subjects, as NXDOMAIN and an empty list do for one service.
 */
function byCause(rows: readonly Finding[]): readonly (readonly Finding[])[] {
  const alike = groupBy(rows, ({ kind, outcome }) =>
    isUnexplainedMiss(outcome) ? `${kind}:empty` : outcome,
  );
  return groupBy(alike, (group) => {
    const ids = subjectsOf(byType(group).find(isOfService) ?? byType(group)[0] ?? []).map(({ id }) => id);
    const outcome = outcomeOf(group);
    const isOwnCause = ['degraded', 'explained'].includes(classOf(outcome));
    return `${isUnexplainedMiss(outcome) ? 'empty' : isOwnCause ? outcome : classOf(outcome)} ${ids.toSorted().join()}`;
  }).map((groups) => groups.flat());
}

function isUnexplainedMiss(outcome: string): boolean {
  return isNothingFound(outcome) && classOf(outcome) !== 'explained';
}

function isOfService([first]: readonly Finding[]): boolean {
  return first?.subject.type === 'service';
}

/** `64 of 64 reads of keys and 9 of 9 transactions got 403`. */
function whatText(rows: readonly Finding[]): string {
  const shares = (of: readonly Finding[]): string => shareText(of, 'now');
  const kinds = groupBy(rows, ({ kind }) => kind);
  const requests =
    kinds.length > namesShown
      ? `${shares(rows)} requests of ${kinds.length} kinds`
      : kinds.map((same) => `${shares(same)} ${kindName(same[0]?.kind ?? '')}`).join(' and ');
  const outcomes = rows.map(({ kind, outcome }) =>
    outcome === 'vanished' ? (misses.get(kind) ?? 'empty') : outcome,
  );
  const why = rows.some(({ outcome }) => outcome === 'vanished') ? ' for a name that was found before' : '';
  return `${requests} got ${[...new Set(outcomes.map((each) => outcomeTexts.get(each) ?? each))].join(' or ')}${why}`;
}

/** The start of the latest run if that has most of the hits, and else the first time. */
function sinceOf({ first, run }: Sighting, { hits }: Share): string {
  return run !== undefined && 2 * run.hits > hits ? run.since : first;
}

/** `. Since 2026-03-02 14:02:11 UTC, for example GET /v1/kv, key app/…`. */
function whenText(finding: Finding | undefined): string {
  if (finding?.seen === undefined) return '';
  const { seen, now } = finding;
  const [since, last] = [sinceOf(seen, now), seen.last].map(timeText);
  const when = seen.isOngoing
    ? `Since ${since} UTC, last at ${last?.slice(last.startsWith(since?.slice(0, 10) ?? '') ? 11 : 0)}`
    : `From ${since} to ${last} UTC`;
  return `. ${when}${seen.example === undefined ? '' : `, for example ${seen.example}`}`;
}

/** The gravest first, and of those the largest. */
export function harmsOf(all: readonly Finding[]): readonly Harm[] {
  const harms = byCause(all.toSorted((a, b) => b.now.hits - a.now.hits || a.now.of - b.now.of)).map(
    (group) => {
      const [best = [], ...others] = byType(group);
      return {
        kind: best[0]?.kind ?? '',
        outcome: outcomeOf(best),
        who: subjectsText(subjectsOf(best)).replace(/^./, (letter) => letter.toUpperCase()),
        what: whatText(best),
        before: shareText(best, 'before'),
        also:
          whenText(best[0]) +
          (others.length === 0 ? '' : `. Also seen for ${subjectsText(subjectsOf(others.flat()))}`),
      };
    },
  );
  return harms.toSorted((a, b) => gravityOf(b.outcome) - gravityOf(a.outcome));
}

/** For texts that show a service or a node by its HMAC. Empty: none of these subjects is shown so. */
export function hiddenNamesTexts(subjects: readonly Pick<Subject, 'type' | 'name'>[]): readonly string[] {
  return subjects.some(({ type, name }) => name === undefined && type !== 'token')
    ? ['`migrate report -reveal` names the hosts and services that your token may read.']
    : [];
}

export function lostOf({ counts }: Subject): number {
  return counts['session:lost'] ?? 0;
}

/** The hosts whose clients have lost sessions, the worst first. */
export function losingHosts({ subjects }: Report): readonly Subject[] {
  return (subjects?.rows ?? [])
    .filter((each) => each.type === 'host' && lostOf(each) > 0)
    .toSorted((a, b) => lostOf(b) - lostOf(a));
}

export function lostText(hosts: readonly Subject[]): string {
  const lost = hosts.reduce((sum, each) => sum + lostOf(each), 0);
  return `${plural(lost, 'session was', 'sessions were')} lost, with any locks, on ${subjectsText(hosts)}`;
}

const catalogKinds = new Set(['dns', 'catalog-read', 'query']);

/** A failure that begins this long after its window does not belong to the state in which the window found things. */
const newAfterMs = 60_000;

/** What one report says of a subject by itself. `isNew`: it used to be served or has just arrived, and is failing now. */
export function failingOf({
  subjects,
}: Pick<Report, 'subjects'>): readonly (Finding & { readonly isNew: boolean })[] {
  if (subjects === undefined) return [];
  const findings = rowsOf(subjects).flatMap((subject) =>
    [...talliesOf(subject)].flatMap(([kind, { of, outcomes }]) =>
      [...outcomes]
        .filter(([outcome, hits]) => hits >= hitsMin && isFailure(kind, outcome))
        .map(([outcome, hits]) => ({
          subject,
          kind,
          outcome,
          now: { hits, of },
          seen: subject.seen?.[`${kind}:${outcome}`],
        })),
    ),
  );
  const byId = new Map(subjects.rows.map((each) => [each.id, each]));
  return findings.flatMap((finding) => {
    const { seen, now, outcome } = finding;
    const run = seen?.isOngoing === true && (seen.run?.hits ?? 0) >= hitsMin ? seen.run : undefined;
    // Many clients ask for names that do not exist, or list what they may see only in part.
    const isOrdinary = outcome === 'absent' || outcome === 'filtered';
    const hasArrived = !isOrdinary && Date.parse(seen?.first ?? '') > Date.parse(subjects.since) + newAfterMs;
    const isHarm = outcome !== 'never' && !isAsAtConsul(finding, byId.get(seen?.by[0] ?? ''));
    const isNew = isHarm && run !== undefined && 4 * run.hits >= run.of && (run.wasServed || hasArrived);
    return isNew || (now.hits > now.of / 2 && outcome !== 'filtered') ? { ...finding, isNew } : [];
  });
}

/** Whether the token of a finding's example has lost no permission, and gets the same from Consul. */
export function isAsAtConsul({ kind, outcome }: Finding, token: Subject | undefined): boolean {
  const seen = token?.seen?.[`${kind}:${outcome}`];
  return (
    seen?.isAsAtConsul === true &&
    ((outcome === '403' && seen.hasSameRights === true) || seen.run?.wasServed !== true)
  );
}

/** A key that does not exist is an ordinary response. An empty catalog is not. */
function isFailure(kind: string, outcome: string): boolean {
  if (['served', 'explained'].includes(classOf(outcome)) || outcome === 'lost' || kind === 'change')
    return false;
  return !isNothingFound(outcome) || outcome === 'vanished' || catalogKinds.has(kind);
}

/** Who is not served, for the first screen of one report. New failures come before those that were always there. */
export function unservedTexts(report: Report): readonly string[] {
  const failing = failingOf(report);
  const harms = [true, false].flatMap((isNew) =>
    harmsOf(failing.filter((each) => each.isNew === isNew)).map(
      ({ who, what, also }) => `${isNew ? 'NEW: ' : ''}${who}: ${what}${also}.`,
    ),
  );
  const hosts = losingHosts(report);
  return [
    ...(hosts.length === 0 ? [] : [`${lostText(hosts)}.`]),
    ...harms.slice(0, linesShown),
    ...(harms.length > linesShown
      ? [`and ${count(harms.length - linesShown)} more; see \`subjects\` in the JSON`]
      : []),
    ...hiddenNamesTexts([...hosts, ...subjectsOf(failing)]),
  ];
}

/** What the table of subjects lacks. */
export function subjectGaps({ subjects, run }: Report): readonly string[] {
  if (subjects === undefined) return [];
  const { dropped, since, until } = subjects;
  const beyondMs = Math.max(
    Date.parse(run.startedAt) - Date.parse(since),
    Date.parse(until) - Date.parse(run.finishedAt),
  );
  return [
    ...Object.entries(dropped).map(
      ([type, many]) =>
        `Not seen: the ${pluralOf(type)} of ${plural(many, 'response')}. There were too many ${pluralOf(type)}, and the least steady were dropped.`,
    ),
    ...(beyondMs > Math.max(10_000, run.durationMs / 10)
      ? [
          `Tokens, hosts and services are counted from ${since} to ${until}, which is more than the window. A window that begins with -restart is exact.`,
        ]
      : []),
  ];
}
