import { IncomingMessage } from 'node:http';
import type { Readable } from 'node:stream';
import { concatInSlices, nextTurn } from '../../ports/slices.ts';

// Reads the bodies of the source's answers.

/** What is read of one answer in a turn of the event loop, in bytes. Left to itself, Node reads 2 MiB of each. */
const bytesAtOnce = 256 * 1024;

export async function* chunksInTurns(stream: Readable): AsyncGenerator<Buffer, void, undefined> {
  let bytes = 0;
  for await (const chunk of stream as AsyncIterable<Buffer>) {
    yield chunk;
    bytes += chunk.length;
    if (bytes < bytesAtOnce) continue;
    bytes = 0;
    await nextTurn();
  }
}

/** The body if all of it has arrived, as most have with their headers. Iterating over a stream takes much longer. */
function arrived(stream: Readable, bytesMax: number): Buffer | undefined {
  if (!(stream instanceof IncomingMessage) || !stream.complete || stream.destroyed) return undefined;
  if (stream.readableLength > bytesMax) return undefined;
  const body = stream.read(stream.readableLength) as Buffer | null;
  // Its end frees the connection.
  stream.resume();
  return body ?? Buffer.alloc(0);
}

/** The body in one piece, or as a stream where it is longer than `bytesMax`. */
export async function beginning(
  stream: Readable,
  bytesMax: number,
): Promise<Buffer | AsyncIterable<Uint8Array>> {
  const whole = arrived(stream, bytesMax);
  if (whole !== undefined) return whole;
  const chunks: Buffer[] = [];
  let bytes = 0;
  const rest = chunksInTurns(stream);
  while (bytes <= bytesMax) {
    // oxlint-disable-next-line no-await-in-loop -- one chunk comes after the other
    const next = await rest.next();
    if (next.done === true) return chunks.length === 1 ? (chunks[0] as Buffer) : concatInSlices(chunks);
    chunks.push(next.value);
    bytes += next.value.length;
  }
  return (async function* () {
    yield* chunks;
    yield* rest;
  })();
}

export const tooLarge = 'the answer is too large';

/** Rejects with `tooLarge` where the body is longer than that. */
export async function wholeBody(stream: Readable, bytesMax: number): Promise<Buffer> {
  const whole = arrived(stream, bytesMax);
  if (whole !== undefined) return whole;
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of chunksInTurns(stream)) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw new Error(tooLarge);
    chunks.push(chunk);
  }
  return chunks.length === 1 ? (chunks[0] as Buffer) : concatInSlices(chunks);
}
