import { ok, type Result } from '../../../src/kernel/result.ts';
import { nextTurn } from '../../ports/slices.ts';

/** What stands between two entries of `?recurse`. It stands nowhere else, since quotes inside a string are escaped. */
export const betweenEntries = Buffer.from('},{"LockIndex":');
/** What stands between two names of `?keys`, and at the end of a few odd names. */
export const betweenNames = Buffer.from('","');

const bytesAtOnce = 48 * 1024;

/** Decodes a JSON array, a slice of it in each turn of the event loop. It is cut at the comma of `between`. */
export async function decodeInSlices<T>(
  body: Buffer,
  between: Buffer,
  decode: (text: string) => Result<readonly T[], string>,
): Promise<Result<readonly T[], string>> {
  const items: T[] = [];
  for await (const slice of decodedSlices(body, between, decode)) {
    if (!slice.ok) return slice;
    for (const item of slice.value) items.push(item);
  }
  return ok(items);
}

/** The slices of `decodeInSlices`. An error is the last one. */
export async function* decodedSlices<T>(
  body: Buffer,
  between: Buffer,
  decode: (text: string) => Result<readonly T[], string>,
): AsyncGenerator<Result<readonly T[], string>> {
  for (let from = 0, bytes = bytesAtOnce; ;) {
    const cut = body.indexOf(between, from + bytes);
    const text = cut < 0 ? body.toString('utf8', from) : `${body.toString('utf8', from, cut + 1)}]`;
    const slice = decode(from === 0 ? text : `[${text}`);
    if (slice.ok || cut < 0) yield slice;
    if (cut < 0) return;
    // A cut inside a string leaves no JSON. A longer slice is tried then.
    [from, bytes] = slice.ok ? [cut + 2, bytesAtOnce] : [from, 2 * bytes];
    await nextTurn();
  }
}
