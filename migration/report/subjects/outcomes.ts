// The counts of one subject, by `kind:outcome`, and what the outcomes mean.

export type Counts = Record<string, number>;

/** `ended`: the token or service is gone on purpose, so the response is neither service nor harm. */
export type OutcomeClass = 'served' | 'empty' | 'refused' | 'failed' | 'ended';

/** Gateways also count the kind `change`, which is `ok` or `late`. */
export const lateMs = 1000;

const classes = new Map<string, OutcomeClass>(
  (
    [
      // 401 only says that ACLs are off, and 409 that a transaction lost.
      ['served', ['ok', '401', '409']],
      ['empty', ['empty', '404', 'NXDOMAIN', 'lost']],
      ['refused', ['400', '403', '405', '4xx', 'REFUSED', 'hidden']],
      ['ended', ['logged-out', 'unregistered']],
    ] as const
  ).flatMap(([name, outcomes]) => outcomes.map((outcome) => [outcome, name] as const)),
);

export function classOf(outcome: string): OutcomeClass {
  return classes.get(outcome) ?? 'failed';
}

/** A subject with more keys gets no more that name another subject. */
const keysMax = 48;

export function addCount(into: Counts, key: string, count: number): void {
  const held = into[key];
  if (held !== undefined) {
    into[key] = held + count;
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

/** The responses of one kind. `of` leaves out those whose class is `ended`. */
export interface Tally {
  of: number;
  unserved: number;
  /** Of the unserved. */
  readonly outcomes: Map<string, number>;
}

export function talliesOf(counts: Readonly<Counts>): ReadonlyMap<string, Tally> {
  const tallies = new Map<string, Tally>();
  for (const [key, count] of Object.entries(counts)) {
    const [kind = '', outcome = ''] = key.split(':');
    if (classOf(outcome) === 'ended') continue;
    const tally = tallies.get(kind) ?? { of: 0, unserved: 0, outcomes: new Map<string, number>() };
    tallies.set(kind, tally);
    tally.of += count;
    if (classOf(outcome) === 'served') continue;
    tally.unserved += count;
    tally.outcomes.set(outcome, (tally.outcomes.get(outcome) ?? 0) + count);
  }
  return tallies;
}

/** The most frequent one among the unserved. */
export function mainOutcome({ outcomes }: Tally): string {
  return [...outcomes].toSorted((a, b) => b[1] - a[1])[0]?.[0] ?? '';
}

/** Of all kinds together. */
export function countOf(counts: Readonly<Counts>, outcome: string): number {
  return Object.entries(counts).reduce(
    (sum, [key, count]) => sum + (key.endsWith(`:${outcome}`) ? count : 0),
    0,
  );
}
