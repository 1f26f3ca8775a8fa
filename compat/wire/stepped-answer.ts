import type { Kind } from '../../src/state/kinds.ts';
import { rowsOf } from '../../src/state/scan-rows.ts';
import type { ReadView, Scan, ScannedRow } from '../../src/state/store.ts';
import type { Dependencies } from '../../src/state/topics.ts';
import { JsonIndenter } from './go-indent.ts';
import { jsonType, type Answer, type LongAnswer, type Read } from './http.ts';
import { wholeAnswer } from './list-body.ts';

/** Makes compact JSON. Each step handles about one row, and may yield the next part of the text. */
export type JsonSteps<T = void> = Generator<string | void, T, void>;

/** Steps that make the body of a 200, and end with the rest of the answer. */
export type AnswerSteps = JsonSteps<Pick<Answer, 'index' | 'headers'>>;

/** The rows of a range, tombstones included, as they are at this call, however late they are read. Default: all of the kind. */
export type OpenRows = (kind: Kind, from?: string, to?: string) => Iterable<ScannedRow>;

/** A piece ends after so many steps or characters: about a millisecond of work. */
const [stepsPerPiece, lengthPerPiece] = [128, 64 * 1024];

/** Longer answers are made while others are served. */
const piecesAtOnceMax = 4;

/**
 * Begins an answer of any length. The state may change after each step. So the first step has to open all rows, and to read all
 * else that the answer shows.
 */
export function beginInSteps(
  view: ReadView,
  pretty: boolean,
  make: (open: OpenRows) => AnswerSteps,
): Answer | LongAnswer {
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

/** A read that is made by `beginInSteps`. Its first step adds all dependencies. */
export function readInSteps(
  key: string,
  pretty: boolean,
  make: (view: ReadView, dependencies: Dependencies, open: OpenRows) => AnswerSteps,
): Read {
  const begin = (view: ReadView, dependencies: Dependencies): Answer | LongAnswer =>
    beginInSteps(view, pretty, (open) => make(view, dependencies, open));
  return {
    kind: 'read',
    key,
    begin,
    evaluate: (view, dependencies) => wholeAnswer(begin(view, dependencies)),
  };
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

class SteppedAnswer implements LongAnswer {
  readonly kind = 'long';
  readonly #scans: Scan<ScannedRow>[] = [];
  readonly #steps: AnswerSteps;
  readonly #indenter: JsonIndenter | undefined;
  /** The pieces that `begin` has made. */
  readonly #first: string[] = [];
  /** Set by the last step. */
  #head: Pick<Answer, 'index' | 'headers'> | undefined;

  constructor(view: ReadView, pretty: boolean, make: (open: OpenRows) => AnswerSteps) {
    this.#indenter = pretty ? new JsonIndenter() : undefined;
    this.#steps = make((kind, from = '', to) => {
      const scan = view.scan(kind, from, to);
      this.#scans.push(scan);
      return rowsOf(scan);
    });
  }

  /** The whole answer, if it is short. */
  begin(): Answer | undefined {
    while (this.#head === undefined && this.#first.length < piecesAtOnceMax) this.#first.push(this.#piece());
    return this.#head && { ...this.end(), body: this.#first.join('') };
  }

  next(): ReturnType<LongAnswer['next']> {
    if (this.#head !== undefined) return undefined;
    return { text: Buffer.from(this.#first.shift() ?? this.#piece()), isShared: false };
  }

  end(): Omit<Answer, 'body'> {
    return { status: 200, contentType: jsonType, index: 0, ...this.#head };
  }

  close(): void {
    for (const scan of this.#scans) scan.close();
  }

  #piece(): string {
    let text = '';
    for (let steps = 0; steps < stepsPerPiece && text.length < lengthPerPiece && !this.#head; steps++) {
      const step = this.#steps.next();
      if (step.done === true) this.#head = step.value;
      else text += step.value ?? '';
    }
    if (this.#indenter === undefined) return text;
    return this.#indenter.add(text) + (this.#head === undefined ? '' : '\n');
  }
}
