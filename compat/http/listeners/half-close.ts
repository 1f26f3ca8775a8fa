import type { ApiRequest, RouteResult } from '../../wire/http.ts';
import { parseIndex } from '../../wire/read-options.ts';
import type { ProxiedRequest } from '../interceptor.ts';
import { Pace } from '../response/pace.ts';
import type { Exchange } from '../exchange.ts';

// A client may end its side of the connection after its request, and still read the response (RFC 9112, 9.6). A client that has
// left looks the same until something is written to it. So both get their response, but neither may keep a query waiting for minutes.
// Node's server needs `httpAllowHalfOpen` for this, the only undocumented switch of Node that this project uses.

/** Thousands of clients may leave at once. */
export const endings = new Pace();

/** How long a stream, or a blocking query that cannot be answered early, may go on. Enough for what is there already. */
const graceMs = 1000;

/** Calls `act` if the client ends its side before the response is complete, or has ended it already. */
export function onHalfClose({ req: { socket }, res }: Exchange, act: () => void): void {
  const onEnd = (): void =>
    endings.run(0, () => {
      if (!res.destroyed && !res.writableFinished) act();
    });
  if (socket.readableEnded) {
    setImmediate(onEnd);
    return;
  }
  socket.once('end', onEnd);
  res.once('close', () => socket.off('end', onEnd));
}

/** Closes the connection soon after a half-close, if the response is a stream or that of a query which still blocks. */
export function limitWaitOnHalfClose(
  exchange: Exchange,
  { method, query }: ApiRequest,
  result?: RouteResult | ProxiedRequest,
): void {
  const isStream = result?.kind === 'stream' || (result?.kind === 'download' && query.has('stream'));
  const mayBlock = method === 'GET' && ((parseIndex(query.get('index')) ?? 0) > 0 || query.has('hash'));
  if (!isStream && !mayBlock) return;
  const { res } = exchange;
  onHalfClose(exchange, () => {
    const timer = setTimeout(() => {
      if (isStream || !res.headersSent) res.destroy();
    }, graceMs);
    res.once('close', () => clearTimeout(timer));
  });
}
