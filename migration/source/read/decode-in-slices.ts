import { ok, type Result } from '../../../src/kernel/result.ts';
import { nextTurn } from '../../ports/slices.ts';

type Decode<T> = (text: string) => Result<readonly T[], string>;

const bytesAtOnce = 48 * 1024;

/** Decodes a JSON array, a slice of it in each turn of the event loop. */
export async function decodeInSlices<T>(
  body: Buffer,
  decode: Decode<T>,
): Promise<Result<readonly T[], string>> {
  // Several long answers may arrive at once.
  if (body.length > bytesAtOnce / 2) await nextTurn();
  const items: T[] = [];
  for await (const slice of decodedSlices([body], decode)) {
    if (!slice.ok) return slice;
    for (const item of slice.value) items.push(item);
  }
  return ok(items);
}

/** The slices of a JSON array that comes in chunks. An error is the last one. */
export async function* decodedSlices<T>(
  chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  decode: Decode<T>,
): AsyncGenerator<Result<readonly T[], string>> {
  const ends = new SliceEnds();
  let parts: Uint8Array[] = [];
  for await (let chunk of chunks) {
    for (let end = ends.next(chunk); end >= 0; end = ends.next(chunk)) {
      const slice = decode(Buffer.concat([...parts, chunk.subarray(0, end), closing]).toString());
      yield slice;
      if (!slice.ok) return;
      [parts, chunk] = [[opening], chunk.subarray(end + 1)];
      await nextTurn();
    }
    parts.push(chunk);
  }
  yield decode(Buffer.concat(parts).toString());
}

const [opening, closing] = [Buffer.from('['), Buffer.from(']')];
const [quote, comma, backslash] = [0x22, 0x2c, 0x5c];
const [bracketOpen, bracketClose, braceOpen, braceClose] = [0x5b, 0x5d, 0x7b, 0x7d];

/** Finds a comma between two items of a JSON array after every `bytesAtOnce`. */
class SliceEnds {
  #bytes = 0;
  #depth = 0;
  #isInString = false;
  /** 1 where the last chunk ended in the middle of an escape. */
  #skipped = 0;

  /** Reads on. Answers where the comma is, behind which the next call must begin; -1: not in these bytes. */
  next(chunk: Uint8Array): number {
    let at = this.#skipped;
    for (const { length } = chunk; at < length; at++) {
      const byte = chunk[at];
      if (byte === quote) this.#isInString = !this.#isInString;
      else if (byte === backslash) at++;
      else if (this.#isInString) continue;
      else if (byte === bracketOpen || byte === braceOpen) this.#depth++;
      else if (byte === bracketClose || byte === braceClose) this.#depth--;
      else if (byte === comma && this.#depth <= 1 && this.#bytes + at >= bytesAtOnce) {
        [this.#bytes, this.#skipped] = [0, 0];
        return at;
      }
    }
    this.#bytes += chunk.length;
    this.#skipped = at - chunk.length;
    return -1;
  }
}
