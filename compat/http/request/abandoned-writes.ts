import type { Exchange } from '../exchange.ts';
import { onHalfClose } from '../listeners/half-close.ts';

// A client that gives up may write the same key again, at any gateway. If its first write still waited somewhere, that one would
// overwrite the second. So each queue on the way asks whether a write is abandoned, and drops it then.

/**
 * A client may also end its side of the connection and still read the response, or leave without waiting for one. Its write is
 * carried out unless it has to wait for this long.
 */
const waitedMsMin = 500;

/** Writes that can undo a later one. The end of a session, a logout and the deletion of a token cannot, and must not be lost. */
const overwrites =
  /^(PUT|DELETE) \/v1\/(kv|txn|catalog)\b|^PUT \/v1\/(query|acl\/(token|policy|role|auth-method|binding-rule))\//;

/** For `ApiRequest.isAbandoned`. Call it when the request has arrived. */
export function abandonment(
  { req: { socket } }: Exchange,
  method: string,
  path: string,
): (() => boolean) | undefined {
  if (method === 'GET' || !overwrites.test(`${method} ${path}`)) return undefined;
  const fromMs = performance.now() + waitedMsMin;
  return () => socket.destroyed || (socket.readableEnded && performance.now() >= fromMs);
}

/** Cancels a write that another server has got, which is how that server learns that the client has left. */
export function cancelWhenAbandoned(
  exchange: Exchange,
  isAbandoned: () => boolean,
  cancel: () => void,
): void {
  onHalfClose(exchange, () => {
    const timer = setInterval(() => isAbandoned() && cancel(), 50);
    exchange.res.once('close', () => clearInterval(timer));
    if (isAbandoned()) cancel();
  });
}
