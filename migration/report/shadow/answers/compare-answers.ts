import { createHash } from 'node:crypto';
import { forEach, type Steps } from '../../../../src/kernel/steps.ts';
import type { MismatchKind } from '../../evidence/snapshot.ts';
import type { NormalizedEntry, NormalizedAnswer } from './normalize.ts';

// Three responses are compared: Consul's, the gateway's, and Consul's once more. Each entry of the gateway's response
// may agree with either of Consul's. Where these two differ and the gateway agrees with neither, nothing can be said.

export type AnswerComparison =
  | { readonly kind: 'matched' }
  /** The responses differ only in what the rules leave out. */
  | { readonly kind: 'ignored' }
  /** Consul changed between its two responses. */
  | { readonly kind: 'undecided' }
  | { readonly kind: 'differs'; readonly difference: MismatchKind; readonly entries: Differences };

/** By the id of an entry. Of each kind only the first `differencesMax` are there. */
export type Differences = ReadonlyMap<string, Difference>;

/** A difference is kept for minutes, and all entries of a long list may differ. */
const differencesMax = 256;

/** Whether other entries may differ, too. */
export function mayBePartial(entries: Differences): boolean {
  return entries.size >= differencesMax;
}

export interface Difference {
  readonly kind: MismatchKind;
  /** Fingerprints of the entry on both sides: equal as long as neither side changes. */
  readonly source: string;
  readonly here: string;
}

/** Ids of differences that concern a whole response. No entry has such an id. */
const wholeAnswer = {
  status: '\u0000status',
  order: '\u0000order',
  index: '\u0000header',
  contentType: '\u0000type',
} as const;

/** Whether a difference is about one entry, and not about a whole response. */
export function isEntryId(id: string): boolean {
  return id !== '' && !id.startsWith('\u0000');
}

/** A response with several kinds of differences counts under the first of these. */
const severity: readonly MismatchKind[] = [
  ...([
    'access',
    'target-newer',
    'missing',
    'extra',
    'value',
    'status',
    'session',
    'flags',
    'order',
  ] as const),
  'header',
  'metadata-only',
];

/** Compares the gateway's response with two of Consul: one read before it and one after it. They may be the same. */
export function* compareAnswers(
  before: NormalizedAnswer,
  here: NormalizedAnswer,
  after: NormalizedAnswer,
): Steps<AnswerComparison> {
  const differences = new Map<string, Difference>();
  const counts = new Map<MismatchKind, number>();
  let isMoving = false;
  let isIgnored = false;
  const compare = (
    id: string,
    kindOf: (source: NormalizedAnswer) => MismatchKind | 'ignored' | null,
    fingerprint: (side: NormalizedAnswer) => string,
  ): void => {
    const [kind, kindBefore] = [kindOf(after), kindOf(before)];
    if (kind === null || kindBefore === null) return;
    if (kind === 'ignored' || kindBefore === 'ignored') isIgnored = true;
    else if (counts.get(kind) === differencesMax) return;
    else if (fingerprint(before) !== fingerprint(after)) isMoving = true;
    else {
      counts.set(kind, (counts.get(kind) ?? 0) + 1);
      differences.set(id, { kind, source: digest(fingerprint(after)), here: digest(fingerprint(here)) });
    }
  };
  const compareStatus = (): void =>
    compare(
      wholeAnswer.status,
      (source) => statusDifference(source, here),
      ({ status }) => String(status),
    );

  if ([before, here, after].every(({ status }) => status === 200 || status === 404)) {
    const compareEntry = (id: string): void =>
      compare(
        id,
        (source) => entryDifference(source.entries.get(id), here.entries.get(id), source.index),
        (side) => fingerprintOf(side.entries.get(id)),
      );
    yield* forEach(before.entries.keys(), compareEntry);
    // An entry that Consul alone has, and only in its later response, is no difference.
    yield* forEach(here.entries.keys(), (id) => {
      if (!before.entries.has(id)) compareEntry(id);
    });
    // A key that one side lacks also has another status there. It is already counted as missing or extra.
    if (differences.size === 0 && !isMoving) compareStatus();
    if (!(yield* isSameOrder(after, here)) && !(yield* isSameOrder(before, here))) {
      compare(
        wholeAnswer.order,
        () => 'order',
        ({ entries }) => [...entries.keys()].join('\n'),
      );
    }
    compare(
      wholeAnswer.index,
      (source) => (source.index > 0 === here.index > 0 ? null : 'header'),
      ({ index }) => String(index > 0),
    );
    compare(
      wholeAnswer.contentType,
      (source) => (isSameType(source, here) ? null : 'header'),
      // The content type of some responses is unknown, which does not count as a change.
      ({ contentType }) => contentType ?? before.contentType ?? after.contentType ?? '',
    );
    if (here.leftOut !== after.leftOut && here.leftOut !== before.leftOut) isIgnored = true;
  } else compareStatus();

  if (differences.size > 0) return differs(differences);
  if (isMoving) return { kind: 'undecided' };
  return { kind: isIgnored ? 'ignored' : 'matched' };
}

export function differs(entries: Differences): Extract<AnswerComparison, { kind: 'differs' }> {
  const kinds = new Set([...entries.values()].map(({ kind }) => kind));
  return { kind: 'differs', difference: severity.find((kind) => kinds.has(kind)) ?? 'value', entries };
}

function entryDifference(
  source: NormalizedEntry | undefined,
  here: NormalizedEntry | undefined,
  sourceIndex: number,
): MismatchKind | 'ignored' | null {
  if (source === undefined) {
    if (here === undefined) return null;
    return here.version !== undefined && sourceIndex > 0 && here.version > sourceIndex
      ? 'target-newer'
      : 'extra';
  }
  if (here === undefined) return 'missing';
  const newer = source.version !== undefined && here.version !== undefined && here.version > source.version;
  if (source.content !== here.content) {
    if (newer) return 'target-newer';
    return source.withoutStatus !== undefined && source.withoutStatus === here.withoutStatus
      ? 'status'
      : 'value';
  }
  if (source.flags !== here.flags) return 'flags';
  if (source.session !== here.session) return 'session';
  if (newer) return 'target-newer';
  // A client's check-and-set by this index would fail.
  const behind = source.version !== undefined && here.version !== undefined && here.version < source.version;
  if (behind || source.lockIndex !== here.lockIndex) return 'metadata-only';
  return source.strict === here.strict ? null : 'ignored';
}

function statusDifference(source: NormalizedAnswer, here: NormalizedAnswer): MismatchKind | 'ignored' | null {
  if (source.status === here.status) return null;
  if (isRefused(source) !== isRefused(here)) return 'access';
  // A list of nothing but the migration's own keys stands for the 404 of an empty store.
  const isEmpty = ({ status, entries, leftOut }: NormalizedAnswer): boolean =>
    entries.size === 0 && (status === 404 || leftOut !== '');
  return isEmpty(source) && isEmpty(here) ? 'ignored' : 'status';
}

function isRefused({ status }: NormalizedAnswer): boolean {
  return status === 403;
}

/** Compares the order of the entries that both lists have. */
function* isSameOrder(a: NormalizedAnswer, b: NormalizedAnswer): Steps<boolean> {
  if (!a.isOrdered || !b.isOrdered) return true;
  const shared: string[] = [];
  yield* forEach(a.entries.keys(), (id) => {
    if (b.entries.has(id)) shared.push(id);
  });
  // All of them are found only if they come in this order.
  let found = 0;
  yield* forEach(b.entries.keys(), (id) => {
    if (id === shared[found]) found += 1;
  });
  return found === shared.length;
}

function isSameType(source: NormalizedAnswer, here: NormalizedAnswer): boolean {
  const known = source.contentType !== undefined && here.contentType !== undefined;
  return !known || source.status !== here.status || source.contentType === here.contentType;
}

function fingerprintOf(entry: NormalizedEntry | undefined): string {
  if (entry === undefined) return '';
  const { content, flags, session, lockIndex, version } = entry;
  return JSON.stringify([content, flags, session, lockIndex, version ?? null]);
}

function digest(text: string): string {
  return createHash('sha256').update(text).digest('base64');
}
