const [quote, comma, backslash] = [0x22, 0x2c, 0x5c];
const [bracketOpen, bracketClose, braceOpen, braceClose] = [0x5b, 0x5d, 0x7b, 0x7d];

/** Finds where the items of a JSON list end, in a text that comes in chunks. It checks nothing. */
export class ItemEnds {
  #depth: number;
  #isInString = false;
  /** 1 where the last chunk ended in the middle of an escape. */
  #skipped = 0;

  /** `isInside`: the first chunk begins behind the list's opening bracket. */
  constructor(isInside = false) {
    this.#depth = Number(isInside);
  }

  /**
   * Reads on from `from`, to the next comma between two items or to the list's closing bracket. The next call must begin behind
   * that. -1: there is none in this chunk, and the next call must get the next one.
   */
  next(chunk: Uint8Array, from: number): number {
    let at = from + this.#skipped;
    this.#skipped = 0;
    for (const { length } = chunk; at < length; at++) {
      const byte = chunk[at];
      if (byte === quote) this.#isInString = !this.#isInString;
      else if (byte === backslash) at++;
      else if (this.#isInString) continue;
      else if (byte === bracketOpen || byte === braceOpen) this.#depth++;
      else if (byte === comma && this.#depth <= 1) return at;
      else if ((byte === bracketClose || byte === braceClose) && --this.#depth === 0) return at;
    }
    this.#skipped = at - chunk.length;
    return -1;
  }
}

export function isComma(byte: number | undefined): boolean {
  return byte === comma;
}
