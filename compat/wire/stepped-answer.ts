import type { Steps } from '../../src/kernel/steps.ts';
import type { Kind } from '../../src/state/kinds.ts';
import type { ReadView, RowView, ScannedRow, Snapshot } from '../../src/state/store.ts';
import type { Dependencies } from '../../src/state/topics.ts';
import { JsonIndenter } from './go-indent.ts';
import { jsonType, type Answer, type LongAnswer, type Read } from './http.ts';
import { wholeAnswer } from './list-body.ts';

/** Makes compact JSON. Each step handles about one row, and may yield the next part of the text. */
export type JsonSteps<T = void> = Generator<string | void, T, void>;

/** Steps that make a body, and end with the rest of the answer. Default: a 200 with JSON. */
export type AnswerSteps = JsonSteps<Head>;

type Head = Pick<Answer, 'index'> & Partial<Omit<Answer, 'body'>>;

/** The rows of a range, tombstones included, as they are at this call, however late they are read. Default: all of the kind. */
export type OpenRows = (kind: Kind, from?: string, to?: string) => Iterable<ScannedRow>;

type Make = (open: OpenRows, freeze: (kinds: readonly Kind[]) => RowView) => AnswerSteps;

/** A piece ends after so many steps or characters: about a millisecond of work. */
const [stepsPerPiece, lengthPerPiece] = [64, 64 * 1024];

/** Longer answers are made while others are served. */
const piecesAtOnceMax = 4;

/**
 * Begins an answer of any length. The state may change after each step. So the first step has to open all rows, and to read all
 * else that the answer shows.
 */
export function beginInSteps(view: ReadView, pretty: boolean, make: Make): Answer | LongAnswer {
  const answer = new SteppedAnswer(view, pretty, make);
  try {
    const short = answer.begin();
    if (short === undefined) return answer;
    answer.close();
    return short;
  } catch (error) {
    answer.close();
    throw error;
  }
}

/** A read that is made by `beginInSteps`. */
export function readInSteps(
  key: string,
  pretty: boolean,
  make: (view: ReadView, dependencies: Dependencies, ...rows: Parameters<Make>) => AnswerSteps,
): Read {
  const begin = (view: ReadView, dependencies: Dependencies): Answer | LongAnswer =>
    beginInSteps(view, pretty, (...rows) => make(view, dependencies, ...rows));
  return {
    kind: 'read',
    key,
    begin,
    evaluate: (view, dependencies) => wholeAnswer(begin(view, dependencies)),
  };
}

/** As `readInSteps`, for a read that looks rows up as it goes: its view shows these kinds as they were in the first step. */
export function frozenRead(
  key: string,
  pretty: boolean,
  kinds: readonly Kind[],
  make: (view: RowView, dependencies: Dependencies, open: OpenRows) => AnswerSteps,
): Read {
  return readInSteps(key, pretty, (_, dependencies, open, freeze) => make(freeze(kinds), dependencies, open));
}

/**
 * Whether the finished answer is kept and sent as a short one is. That of a `frozenRead` is: most are short, so clients ask for them
 * on plain connections, which cannot stream.
 */
export function isKeptWhole(answer: LongAnswer): boolean {
  return answer instanceof SteppedAnswer && answer.isFrozen;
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

class SteppedAnswer implements LongAnswer {
  readonly kind = 'long';
  isFrozen = false;
  readonly #snapshot: Snapshot;
  readonly #steps: AnswerSteps;
  readonly #indenter: JsonIndenter | undefined;
  /** The pieces that `begin` has made. */
  readonly #first: string[] = [];
  /** Set by the last step. */
  #head: Head | undefined;

  constructor(view: ReadView, pretty: boolean, make: Make) {
    this.#indenter = pretty ? new JsonIndenter() : undefined;
    const snapshot = (this.#snapshot = view.snapshot());
    this.#steps = make(
      (...range) => snapshot.scan(...range),
      () => {
        this.isFrozen = true;
        return snapshot;
      },
    );
  }

  /** The whole answer, if it is short. */
  begin(): Answer | undefined {
    while (this.#head === undefined && this.#first.length < piecesAtOnceMax) this.#first.push(this.#piece());
    return this.#head && { ...this.end(), body: this.#first.join('') };
  }

  next(): ReturnType<LongAnswer['next']> {
    if (this.#head !== undefined) return undefined;
    return { text: Buffer.from(this.#first.shift() ?? this.#piece()), isShared: this.isFrozen };
  }

  end(): Omit<Answer, 'body'> {
    return { status: 200, contentType: jsonType, index: 0, ...this.#head };
  }

  close(): void {
    this.#snapshot.close();
  }

  #piece(): string {
    let text = '';
    for (let steps = 0; steps < stepsPerPiece && text.length < lengthPerPiece && !this.#head; steps++) {
      const step = this.#steps.next();
      if (step.done === true) this.#head = step.value;
      else text += step.value ?? '';
    }
    if (this.#indenter === undefined || this.end().contentType !== jsonType) return text;
    return this.#indenter.add(text) + (this.#head === undefined ? '' : '\n');
  }
}
