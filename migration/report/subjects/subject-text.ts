import { count, plural } from '../../../compat/text/format.ts';
import { groupBy } from '../counts.ts';
import type { Report } from '../model.ts';
import { msText } from '../number-text.ts';
import { kindName } from '../responses.ts';
import { classOf, lateMs, mainOutcome, talliesOf, type Tally } from './outcomes.ts';
import type { Subject } from './subject-model.ts';

// Sentences about subjects, and what one report says of them.

/** A subject that mostly was not served, for one kind of request. */
export interface Unserved {
  readonly subject: Subject;
  readonly kind: string;
  readonly now: Tally;
  readonly before?: Tally;
}

const namesShown = 3;
const linesShown = 5;
/** Fewer may be somebody's typing errors. */
const mostlyMin = 10;

function nameOf({ type, id, name, description }: Subject): string {
  if (name === undefined) return `#${id.slice(0, 8)}`;
  const short = type === 'token' && name !== 'anonymous' ? `${name.slice(0, 8)}…` : name;
  return description ? `${short} (${description})` : short;
}

/** `token 5f1c07aa… (billing)`, `5 hosts (a, b, c and 2 more)`. */
export function subjectsText(subjects: readonly Subject[]): string {
  return groupBy(subjects, ({ type }) => type)
    .map((same) => {
      const names = same.slice(0, namesShown).map(nameOf).join(', ');
      const type = same[0]?.type ?? '';
      const more = same.length > namesShown ? ` and ${count(same.length - namesShown)} more` : '';
      return same.length === 1 ? `${type} ${names}` : `${plural(same.length, type)} (${names}${more})`;
    })
    .join(', ');
}

const outcomeTexts = new Map([
  ['empty', 'an empty answer'],
  ['lost', '404'],
  ['hidden', 'NXDOMAIN for a name that the DNS token may not read'],
]);

/** Subjects with one cause. */
export interface Harm {
  /** Of the most requests. */
  readonly kind: string;
  readonly outcome: string;
  /** The subjects of the type that explains it best. */
  readonly who: string;
  /** `64 of 64 reads of keys got 403`. */
  readonly what: string;
  readonly before: string;
  /** The subjects of other types, as a sentence after another one. Empty: none. */
  readonly also: string;
}

function hitsOf(rows: readonly Unserved[]): number {
  return rows.reduce((sum, { now }) => sum + now.unserved, 0);
}

/** Clients say more about a harm than the gateways at which it happened. */
function isPlace([first]: readonly Unserved[]): boolean {
  return first?.subject.type === 'gateway' || first?.subject.type === 'region';
}

function shareText(tallies: readonly Tally[]): string {
  const sum = (of: 'of' | 'unserved'): string => count(tallies.reduce((all, each) => all + each[of], 0));
  return `${sum('unserved')} of ${sum('of')}`;
}

/** Splits rows by the type of their subject. The type that explains them best comes first. */
function byType(rows: readonly Unserved[]): readonly (readonly Unserved[])[] {
  return groupBy(rows, ({ subject }) => subject.type).toSorted(
    (a, b) => Number(isPlace(a)) - Number(isPlace(b)) || hitsOf(b) - hitsOf(a) || a.length - b.length,
  );
}

function subjectsOf(rows: readonly Unserved[]): readonly Subject[] {
  return [...new Map(rows.map(({ subject }) => [subject.id, subject])).values()];
}

function outcomeOf([first]: readonly Unserved[]): string {
  return first === undefined ? '' : mainOutcome(first.now);
}

/**
 * One refusal or failure has one cause for all kinds of requests. A missing key and a missing service have not. But different
 * outcomes of one class have one cause if they hit the same subjects, as NXDOMAIN and an empty list do for one service.
 */
function byCause(rows: readonly Unserved[]): readonly (readonly Unserved[])[] {
  const alike = groupBy(rows, (row) => {
    const outcome = outcomeOf([row]);
    return classOf(outcome) === 'empty' ? `${row.kind}:${outcome}` : outcome;
  });
  return groupBy(alike, (group) => {
    const ids = subjectsOf(byType(group).find(isOfService) ?? byType(group)[0] ?? []).map(({ id }) => id);
    const outcome = outcomeOf(group);
    return `${outcome === 'late' ? outcome : classOf(outcome)} ${ids.toSorted().join()}`;
  }).map((groups) => groups.flat());
}

function isOfService([first]: readonly Unserved[]): boolean {
  return first?.subject.type === 'service';
}

/** `64 of 64 reads of keys and 9 of 9 transactions got 403`. */
function whatText(rows: readonly Unserved[]): string {
  const shares = (of: readonly Unserved[]): string => shareText(of.map(({ now }) => now));
  if (rows[0]?.kind === 'change') return `${shares(rows)} changes arrived ${msText(lateMs)} late or more`;
  const kinds = groupBy(rows, ({ kind }) => kind);
  const requests =
    kinds.length > namesShown
      ? `${shares(rows)} requests of ${kinds.length} kinds`
      : kinds.map((same) => `${shares(same)} ${kindName(same[0]?.kind ?? '')}`).join(' and ');
  const outcomes = [outcomeOf(rows), ...rows.flatMap(({ now }) => [...now.outcomes.keys()])];
  return `${requests} got ${[...new Set(outcomes.map((each) => outcomeTexts.get(each) ?? each))].join(' or ')}`;
}

/** The largest first. */
export function harmsOf(all: readonly Unserved[]): readonly Harm[] {
  return byCause(all.toSorted((a, b) => b.now.unserved - a.now.unserved)).map((group) => {
    const [best = [], ...others] = byType(group);
    return {
      kind: best[0]?.kind ?? '',
      outcome: outcomeOf(best),
      who: subjectsText(subjectsOf(best)).replace(/^./, (letter) => letter.toUpperCase()),
      what: whatText(best),
      before: shareText(best.flatMap(({ before }) => before ?? [])),
      also: others.length === 0 ? '' : `. The same for ${subjectsText(subjectsOf(others.flat()))}`,
    };
  });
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

/** A key that does not exist is an ordinary answer. An empty catalog is not. */
export function mostlyFailing(subjects: readonly Subject[]): readonly Unserved[] {
  return subjects.flatMap((subject) =>
    [...talliesOf(subject.counts)]
      .filter(([, now]) => now.unserved >= mostlyMin && now.unserved > now.of / 2)
      .filter(([kind, now]) => classOf(mainOutcome(now)) !== 'empty' || catalogKinds.has(kind))
      .map(([kind, now]) => ({ subject, kind, now })),
  );
}

/** Who is not served, for the first screen of one report. */
export function unservedTexts(report: Report): readonly string[] {
  const failing = mostlyFailing(report.subjects?.rows ?? []);
  const harms = harmsOf(failing);
  const hosts = losingHosts(report);
  return [
    ...(hosts.length === 0 ? [] : [`${lostText(hosts)}.`]),
    ...harms.slice(0, linesShown).map(({ who, what, also }) => `${who}: ${what}${also}.`),
    ...(harms.length > linesShown
      ? [`and ${count(harms.length - linesShown)} more; see \`subjects\` in the JSON`]
      : []),
    ...hiddenNamesTexts([...hosts, ...subjectsOf(failing)]),
  ];
}

/** What the table of subjects lacks. */
export function subjectGaps({ subjects, run }: Report): readonly string[] {
  if (subjects === undefined) return [];
  const { dropped, uncounted, since, until } = subjects;
  const beyondMs = Math.max(
    Date.parse(run.startedAt) - Date.parse(since),
    Date.parse(until) - Date.parse(run.finishedAt),
  );
  return [
    ...Object.entries(dropped).map(
      ([type, many]) =>
        `Not seen: the ${type}s of ${plural(many, 'response')}. There were too many ${type}s, and the least steady were dropped.`,
    ),
    ...(uncounted.length === 0
      ? []
      : [`Not seen: who was served by ${uncounted.join(', ')}, which an earlier release does not count.`]),
    ...(beyondMs > Math.max(10_000, run.durationMs / 10)
      ? [
          `Tokens, hosts and services are counted from ${since} to ${until}, which is more than the window. A window that begins with -restart is exact.`,
        ]
      : []),
  ];
}
