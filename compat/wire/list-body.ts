import { indentJson } from './go-indent.ts';
import type { Answer, LongAnswer, Piece } from './http.ts';

const indentedEnd = '\n]\n';

/** Items of a JSON array as they stand in it, after a comma. `items`: compact JSON with commas between them; '' for none. */
export function arrayPart(items: string, pretty: boolean): Uint8Array {
  if (items === '') return none;
  return Buffer.from(`,${pretty ? indentJson(`[${items}]`).slice(1, -indentedEnd.length) : items}`);
}

/** Puts a JSON array together. */
export class ArrayBody {
  readonly #pretty: boolean;
  readonly #whenEmpty: 'shown' | 'left out';
  #isBegun = false;

  /** `whenEmpty`: whether an array without items is written at all. */
  constructor(pretty: boolean, whenEmpty: 'shown' | 'left out') {
    this.#pretty = pretty;
    this.#whenEmpty = whenEmpty;
  }

  /** What the next `arrayPart` is in the body. */
  add(part: Piece): readonly Piece[] {
    if (part.text.length === 0) return [];
    if (this.#isBegun) return [part];
    this.#isBegun = true;
    return [piece('['), { ...part, text: part.text.subarray(1) }];
  }

  /** The end of the array. */
  end(): readonly Piece[] {
    if (this.#isBegun) return [piece(this.#pretty ? indentedEnd : ']')];
    if (this.#whenEmpty === 'left out') return [];
    return [piece(this.#pretty ? '[]\n' : '[]')];
  }
}

function piece(text: string): Piece {
  return { text: Buffer.from(text), isShared: false };
}

export function textOf(pieces: readonly Piece[]): string {
  return Buffer.concat(pieces.map(({ text }) => text)).toString();
}

/** Makes all of an answer at once. */
export function wholeAnswer(answer: Answer | LongAnswer): Answer {
  if (!('kind' in answer)) return answer;
  const pieces: Piece[] = [];
  try {
    for (let next = answer.next(); next !== undefined; next = answer.next()) pieces.push(next);
    return { ...answer.end(), body: textOf(pieces) };
  } finally {
    answer.close();
  }
}

const none = new Uint8Array();

/** The pieces of the body, each made when it is needed. */
export function* piecesOf(answer: LongAnswer): Generator<Uint8Array, void, void> {
  for (let next = answer.next(); next !== undefined; next = answer.next()) yield next.text;
}
