import type { Answer, LongAnswer } from '../../compat/wire/http.ts';
import type { Steps } from '../../src/kernel/steps.ts';
import type { Scan } from '../../src/state/store.ts';

// Work on many keys is done in slices of about a millisecond, so that clients are served in between. Slices are counted and not
// timed: a seed of the simulator then runs the same way on every machine.

/** How many entries are decoded, digested or looked up in one slice. */
export const entriesAtOnce = 128;
/** How many entries of the catalog are digested or rendered in one slice. */
export const catalogEntriesAtOnce = 32;
/** How many names are compared or filtered in one slice. */
export const namesAtOnce = 1024;
/** How many bytes are copied in one slice. */
const bytesAtOnce = 1024 * 1024;

/** Slices that run in one turn of the event loop, however many works are under way. */
const slicesPerTurn = 2;
const waiting: (() => void)[] = [];

/** Resolves after the event loop has done other work, and those who asked earlier have had their turn. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    if (waiting.push(resolve) === 1) setImmediate(takeTurn);
  });
}

function takeTurn(): void {
  for (const resolve of waiting.splice(0, slicesPerTurn)) resolve();
  if (waiting.length > 0) setImmediate(takeTurn);
}

/** Does the first step now, and one in each turn of the event loop. Each step is a slice. `signal`: only for steps that keep nothing open. */
export async function stepByStep<T>(steps: Steps<T>, signal?: AbortSignal): Promise<T> {
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done === true) return step.value;
    await nextTurn();
    signal?.throwIfAborted();
  }
}

/** The items, `size` of them in each turn of the event loop. */
export async function* inSlices<T>(items: readonly T[], size = entriesAtOnce): AsyncGenerator<readonly T[]> {
  for (let at = 0; at < items.length; at += size) {
    if (at > 0) await nextTurn();
    yield items.slice(at, at + size);
  }
}

export async function mapInSlices<T, U>(items: readonly T[], map: (item: T) => U): Promise<U[]> {
  const mapped: U[] = [];
  for await (const slice of inSlices(items)) mapped.push(...slice.map(map));
  return mapped;
}

/** The pages of a scan, one in each turn of the event loop. The scan is closed when the loop over them ends. */
export async function* pagesInTurns<T>(scan: Scan<T>): AsyncGenerator<readonly T[]> {
  try {
    for (let page = scan.next(), pages = 1; page !== undefined; page = scan.next(), pages++) {
      yield page;
      // The first page is small, and mostly the only one.
      if (pages > 1) await nextTurn();
    }
  } finally {
    scan.close();
  }
}

/** Makes one piece of the body in each turn of the event loop. */
export async function* piecesInTurns(answer: LongAnswer): AsyncGenerator<Uint8Array> {
  for (let piece = answer.next(); piece !== undefined; piece = answer.next()) {
    yield piece.text;
    await nextTurn();
  }
}

/** Makes an answer piece by piece. It stops once the body has more than `bytesMax`. */
export async function inPieces(answer: LongAnswer, bytesMax: number): Promise<Answer> {
  const pieces: Uint8Array[] = [];
  let bytes = 0;
  try {
    for await (const piece of piecesInTurns(answer)) {
      pieces.push(piece);
      bytes += piece.length;
      if (bytes > bytesMax) break;
    }
    return { ...answer.end(), body: await concatInSlices(pieces) };
  } finally {
    answer.close();
  }
}

/** As `Buffer.concat`. */
export async function concatInSlices(chunks: readonly Uint8Array[]): Promise<Buffer> {
  const whole = Buffer.allocUnsafe(chunks.reduce((sum, { length }) => sum + length, 0));
  let [at, pausedAt] = [0, 0];
  for (const chunk of chunks) {
    whole.set(chunk, at);
    at += chunk.length;
    if (at - pausedAt < bytesAtOnce) continue;
    pausedAt = at;
    await nextTurn();
  }
  return whole;
}

export async function filterNames(
  names: readonly string[],
  isKept: (name: string) => boolean,
): Promise<string[]> {
  const kept: string[] = [];
  for await (const slice of inSlices(names, namesAtOnce)) kept.push(...slice.filter(isKept));
  return kept;
}
