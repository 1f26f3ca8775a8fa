import { formatGoDuration, nsPerMs } from '../../wire/go-duration.ts';
import type { Match } from '../router.ts';
import { shownUrl } from './shown-url.ts';
import type { HttpRequest, HttpResponse } from '../exchange.ts';

/** Learns of every request when it is over. */
export interface RequestLog {
  /** Whether anybody listens. Checked first, so that a disabled log costs next to nothing. */
  readonly wanted: () => boolean;
  readonly write: (facts: RequestFacts) => void;
}

/** Learns how long each request to an endpoint took. Unlike the log, it also works on plain connections. */
export interface RequestTimes {
  readonly wanted: () => boolean;
  readonly add: (endpoint: Match, method: string, ms: number) => void;
}

/** The fields of Consul's log line `Request finished` (level debug), in its order. */
export interface RequestFacts {
  readonly method: string;
  /** Without secrets: see `shownUrl`. */
  readonly url: string;
  /** Address and port of the client. */
  readonly from: string;
  /** From the request's headers to the end of the response, as Go formats it: `1.5ms`. */
  readonly latency: string;
}

/** Logs the request when it is answered or its client has disconnected. */
export function logRequest(log: RequestLog, req: HttpRequest, res: HttpResponse): void {
  const since = performance.now();
  const { remoteAddress = '', remotePort = '' } = req.socket;
  res.once('close', () => {
    const ms = performance.now() - since;
    const facts = {
      method: req.method ?? '',
      url: shownUrl(req.url ?? ''),
      from: `${remoteAddress}:${remotePort}`,
      latency: formatGoDuration(Math.round(ms * nsPerMs)),
    };
    log.write(facts);
  });
}

export function timeRequest(times: RequestTimes, endpoint: Match, req: HttpRequest, res: HttpResponse): void {
  const since = performance.now();
  res.on('close', () => times.add(endpoint, req.method ?? '', performance.now() - since));
}
