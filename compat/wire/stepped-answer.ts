import type { Steps } from '../../src/kernel/steps.ts';
import { inSnapshot } from '../../src/state/scan-rows.ts';
import type { ReadView, ScannedRow, Snapshot } from '../../src/state/store.ts';
import type { Dependencies } from '../../src/state/topics.ts';
import { JsonIndenter } from './go-indent.ts';
import type { AnswerHead, AnswerSteps, Read } from './http.ts';

/** Makes compact JSON. Each step handles about one row, and may yield the next part of the text. */
export type JsonSteps<T = void> = Generator<string | void, T, void>;

/** A read of any size, whose steps make compact JSON from a snapshot. */
export function readInSteps(
  key: string,
  pretty: boolean,
  make: (snapshot: Snapshot, dependencies: Dependencies) => JsonSteps<AnswerHead>,
): Read {
  return {
    kind: 'read',
    key,
    evaluate: (view, dependencies) => answerInSteps(view, pretty, (snapshot) => make(snapshot, dependencies)),
  };
}

export function answerInSteps(
  view: ReadView,
  pretty: boolean,
  make: (snapshot: Snapshot) => JsonSteps<AnswerHead>,
): AnswerSteps {
  return inSnapshot(view, (snapshot) => (pretty ? indented(make(snapshot)) : make(snapshot)));
}

function* indented(steps: JsonSteps<AnswerHead>): AnswerSteps {
  const indenter = new JsonIndenter();
  let isEmpty = true;
  let step = steps.next();
  for (; step.done !== true; step = steps.next()) {
    isEmpty &&= step.value === undefined;
    yield step.value === undefined ? undefined : indenter.add(step.value);
  }
  if (!isEmpty) yield '\n';
  return step.value;
}

/** An array of these items, or an object of these members. An item may take steps of its own. */
export function* enclosed(brackets: '[]' | '{}', items: Iterable<string | JsonSteps | void>): JsonSteps {
  let before = brackets.charAt(0);
  for (const item of items) {
    if (item === undefined) {
      yield;
      continue;
    }
    yield typeof item === 'string' ? before + item : before;
    if (typeof item !== 'string') yield* item;
    before = ',';
  }
  yield before === ',' ? brackets.charAt(1) : brackets;
}

/** One step for each item, with what `map` makes of it. */
export function* each<T, U>(items: Iterable<T>, map: (item: T) => U): Generator<U, void, void> {
  for (const item of items) yield map(item);
}

/** As `each`. A tombstone takes a step, too, which yields nothing. */
export function eachLive<U>(
  rows: Iterable<ScannedRow>,
  map: (row: ScannedRow) => U,
): Generator<U | undefined, void, void> {
  return each(rows, (row) => (row.value === null ? undefined : map(row)));
}

/** The items that are there, in a step for each. */
export function* collected<T>(items: Iterable<T | undefined>): Steps<T[]> {
  const all: T[] = [];
  for (const item of items) {
    if (item !== undefined) all.push(item);
    yield;
  }
  return all;
}
