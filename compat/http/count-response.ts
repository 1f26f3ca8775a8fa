import { outcomeOf, timeClassOf, type RequestKind, type ResponseSink } from '../wire/response-counts.ts';
import type { Exchange } from './exchange.ts';

/** By the segment after `/v1/`. The route cannot tell: a refused request may have none, and a light agent knows few. */
const kinds = new Map<string, readonly [read: RequestKind, write?: RequestKind]>([
  ['kv', ['kv-read', 'kv-write']],
  ['catalog', ['catalog-read', 'catalog-write']],
  ['health', ['catalog-read']],
  ['txn', ['txn']],
  ['session', ['session']],
  ['query', ['query']],
  ['agent', ['agent']],
  ['acl', ['acl']],
]);

/** Pages, operators' commands and the protocol of light agents are no requests of Consul's clients. */
const clientPath = /^\/v1\/(?!grapevine\/|internal\/ui\/)([^/?]*)/;
const waiting =
  /[?&](?:index=0*[1-9]|hash=[^&]|stream)|^\/v1\/(?:snapshot|agent\/(?:monitor|metrics\/stream))/;

/** Counts the response to a request once it is sent, or its client has left. */
export function countResponse(sink: ResponseSink | undefined, { req, res }: Exchange): void {
  if (sink === undefined || req.headers['x-grapevine-ui'] !== undefined) return;
  const { url = '', method } = req;
  const segment = clientPath.exec(url)?.[1];
  if (segment === undefined) return;
  const [read, write = read] = kinds.get(segment) ?? ['other'];
  const sinceMs = waiting.test(url) ? undefined : performance.now();
  res.on('close', () =>
    sink.add({
      kind: method === 'GET' ? read : write,
      outcome: res.headersSent && res.writableFinished ? outcomeOf(res.statusCode) : 'left',
      by: res.isForwarded === true ? 'consul' : 'gateway',
      fromMs: sinceMs === undefined ? null : timeClassOf(performance.now() - sinceMs),
      count: 1,
    }),
  );
}
