// The counts of one subject, by `kind:outcome`, and what the outcomes mean.

export type Counts = Record<string, number>;

/**
 * - `absent`: nothing was found, and ACLs are not the cause. That is ordinary for some clients, and harm for others.
 * - `empty`: nothing was found, for any other reason.
 * - `degraded`: the status is good, and the client has not got what it wanted.
 * - `explained`: somebody has deleted, logged out or won something, so the response is neither service nor harm.
 */
export type OutcomeClass = 'served' | 'absent' | 'empty' | 'refused' | 'failed' | 'degraded' | 'explained';

/** Why nothing was found. */
const causes = ['hidden', 'deleted', 'vanished', 'never', 'absent'] as const;

/**
 * What a response was beyond its outcome; see `details` in subject-model.ts. These are counted apart, as
 * `kind:outcome/detail`.
 */
const details = [
  ...causes,
  'denied',
  'false',
  'contended',
  'slow',
  'behind',
  'at-once',
  'filtered',
  'unchecked',
] as const;

export type Detail = (typeof details)[number];

/** One of the classes of response times. */
export const slowMs = 800;

/** Gateways also count the kind `change`, which is `ok` or `late`. */
export const lateMs = 1000;

const classes = new Map<string, OutcomeClass>(
  (
    [
      // 401 only says that ACLs are off, and 409 that a transaction lost.
      ['served', ['ok', '401', '409', 'unchecked']],
      ['absent', ['absent', 'never']],
      ['empty', ['empty', '404', 'NXDOMAIN', 'lost', 'vanished']],
      ['refused', ['400', '403', '405', '4xx', 'REFUSED', 'hidden', 'denied']],
      ['degraded', ['false', 'filtered', 'at-once', 'behind', 'slow']],
      ['explained', ['logged-out', 'unregistered', 'deleted', 'contended']],
    ] as const
  ).flatMap(([name, outcomes]) => outcomes.map((outcome) => [outcome, name] as const)),
);

export function classOf(outcome: string): OutcomeClass {
  return classes.get(outcome) ?? 'failed';
}

/** How much harm an outcome does: a client that is locked out comes first, then wrong or missing results, old ones, and slow ones. */
export const gravity = { lockedOut: 3, wrong: 2, late: 1, slow: 0 } as const;

export function gravityOf(outcome: string): number {
  if (outcome === 'slow') return gravity.slow;
  if (isTiming(outcome) || outcome === 'late') return gravity.late;
  return ['refused', 'failed'].includes(classOf(outcome)) ? gravity.lockedOut : gravity.wrong;
}

/** The outcomes for which a gateway looks for a cause. */
export function isMiss(outcome: string): boolean {
  return outcome === 'empty' || outcome === '404' || outcome === 'NXDOMAIN';
}

export function isNothingFound(outcome: string): boolean {
  return isMiss(outcome) || ['absent', 'never', 'vanished', 'deleted', 'unregistered'].includes(outcome);
}

/** Whether a token's permissions may be the cause. A miss for another reason has a detail. */
export function isByAcls(outcome: string): boolean {
  return outcome === '403' || outcome === 'denied' || outcome === 'filtered' || isMiss(outcome);
}

export function isTiming(outcome: string): boolean {
  return outcome === 'slow' || outcome === 'behind' || outcome === 'at-once';
}

/** A subject with more keys gets no more that name another subject. */
const keysMax = 48;

export function addCount(into: Counts, key: string, count: number): void {
  const existing = into[key];
  if (existing !== undefined) {
    into[key] = existing + count;
    return;
  }
  const cut = key.indexOf(':', key.indexOf(':') + 1);
  if (cut < 0 || Object.keys(into).length < keysMax) into[key] = count;
  else addCount(into, key.slice(0, cut), count);
}

export function addCounts(into: Counts, more: Readonly<Counts>): void {
  for (const [key, count] of Object.entries(more)) addCount(into, key, count);
}

export function sumOf(counts: Readonly<Counts>): number {
  return Object.values(counts).reduce((sum, count) => sum + count, 0);
}

/** The responses of one kind. A response with a detail counts under that, and not under its outcome. */
export interface Tally {
  of: number;
  readonly outcomes: Map<string, number>;
}

/** By kind. `applied`: which details count. */
export function talliesOf(
  row: { readonly counts: Readonly<Counts>; readonly details?: Readonly<Counts> | undefined },
  applied: 'all' | 'causes' | 'none' = 'all',
): ReadonlyMap<string, Tally> {
  const tallies = new Map<string, Tally>();
  const wanted = { all: details, causes, none: [] }[row.details === undefined ? 'none' : applied];
  for (const [key, count] of Object.entries(row.counts)) {
    const [kind = '', outcome = ''] = key.split(':');
    const tally = tallies.get(kind) ?? { of: 0, outcomes: new Map<string, number>() };
    tallies.set(kind, tally);
    tally.of += count;
    let left = count;
    const take = (name: string, most: number): void => {
      const taken = Math.min(left, most);
      left -= taken;
      if (taken > 0) tally.outcomes.set(name, (tally.outcomes.get(name) ?? 0) + taken);
    };
    for (const detail of wanted) take(detail, row.details?.[`${key}/${detail}`] ?? 0);
    take(outcome, left);
  }
  return tallies;
}

export function hitsOf(tally: Tally | undefined, isHit: (outcome: string) => boolean): number {
  return [...(tally?.outcomes ?? [])].reduce(
    (sum, [outcome, count]) => sum + (isHit(outcome) ? count : 0),
    0,
  );
}
