import { plural } from '../../compat/text/format.ts';

// A problem is data. Its kind decides what waits and what blocks, and its names decide who may read its text. No program reads the text.

/** What may be said of each kind to anybody. Kinds are on the wire. */
const summaries = {
  /** It may pass: a lost response, a rate limit, or an error of a server or proxy. */
  unanswered: 'Consul does not respond',
  unreadable: 'Consul does not show everything that is asked for',
  uncopied: 'some entries cannot be copied, or the migration token may not read them',
  refused: 'Consul refuses writes',
  deletions: 'the mass-delete breaker holds deletions back',
  other: 'there is a problem',
};

export const problemKinds = Object.keys(summaries) as readonly (keyof typeof summaries)[];

/** The data of a problem. It stands beside the text. */
export interface Cause {
  readonly kind: keyof typeof summaries;
  /** The keys that the text names, or that it names nodes and services. If omitted: it quotes an error, and so may name anything. */
  readonly names?: readonly string[] | 'catalog' | undefined;
  /** How many entries have the problem. */
  readonly count?: number | undefined;
}

export const unknownCause: Cause = { kind: 'other' };

/** The first of these that has a text. */
export function firstProblem(...all: readonly (readonly [text: string | undefined, cause: Cause])[]): {
  readonly problem: string | undefined;
  readonly cause?: Cause;
} {
  const [problem, cause] = all.find(([text]) => text !== undefined) ?? [];
  return { problem, ...(cause && { cause }) };
}

/** Stands for the text where its names must not be shown. */
export function summaryOf({ kind, count }: Cause): string {
  return `${summaries[kind] ?? summaries.other}${count === undefined ? '' : ` (${plural(count, 'entry', 'entries')})`}`;
}
