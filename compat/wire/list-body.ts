import { indentJson } from './go-indent.ts';
import type { Piece } from './http.ts';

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

const none = new Uint8Array();
