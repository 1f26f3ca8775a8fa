import type { HttpResponse } from '../exchange.ts';

/**
 * Sends a body at the speed of its reader. If the body breaks off, so does the connection. Never rejects.
 *
 * Node's `pipeline` makes several errors for each client that leaves, which takes 0.1 ms. Thousands may leave at once.
 */
export async function sendChunks(res: HttpResponse, body: AsyncIterable<Uint8Array>): Promise<void> {
  const chunks = body[Symbol.asyncIterator]();
  let goOn: (() => void) | undefined;
  // The body may be waiting for its next chunk, and has to hear that nobody needs it.
  const stop = (): void => {
    goOn?.();
    chunks.return?.().catch(() => undefined);
  };
  res.on('close', stop).on('drain', () => goOn?.());
  try {
    for (let next = await chunks.next(); next.done !== true; next = await chunks.next()) {
      if (res.destroyed) return stop();
      if (!res.write(next.value)) await new Promise<void>((resolve) => (goOn = resolve));
    }
    res.off('close', stop).end();
  } catch {
    stop();
    // After Node has sent what was written in this tick.
    process.nextTick(() => res.destroy());
  }
}
