import { isIP } from 'node:net';
import { ownReadHeader } from '../light/protocol.ts';
import { nodeHeader } from '../wire/http.ts';
import {
  type Asker,
  outcomeOf,
  type RequestKind,
  type ResponseSink,
  timeClassOf,
} from '../wire/response-counts.ts';
import type { Exchange } from './exchange.ts';
import { isEmptyCatalog, queryResultOf } from './found-in-body.ts';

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

const servicePath = /^\/v1\/(?:health|catalog)\/(?:service|connect)\/([^?]+)/;
const checksPath = /^\/v1\/health\/(?:state|checks)\//;
const executePath = /^\/v1\/query\/[^?]+\/execute(?:\?|$)/;
const sessionPath = /^\/v1\/session\/(renew|destroy)\/([^?]+)/;

type Found = Pick<Asker, 'service' | 'isEmpty'>;

/** Counts the response to a request once it is sent, or its client has left. */
export function countResponse(sink: ResponseSink | undefined, { req, res }: Exchange): void {
  if (sink === undefined || 'x-grapevine-ui' in req.headers || ownReadHeader in req.headers) return;
  const { url = '', method } = req;
  const segment = clientPath.exec(url)?.[1];
  if (segment === undefined) return;
  const [read, write = read] = kinds.get(segment) ?? ['other'];
  const sinceMs = waiting.test(url) ? undefined : performance.now();
  const kind = method === 'GET' ? read : write;
  // A closed socket no longer knows its address.
  const host = hostOf(req);
  let found: Found | undefined;
  // A list of checks in some state, or of a service's checks, is empty on a good day.
  if (kind === 'catalog-read' && !checksPath.test(url))
    res.onBody = (body) => (found = { service: undefined, isEmpty: isEmptyCatalog(body) });
  else if (kind === 'query' && executePath.test(url)) res.onBody = (body) => (found = queryResultOf(body));
  res.on('close', () =>
    sink.add(
      {
        kind,
        outcome: res.headersSent && res.writableFinished ? outcomeOf(res.statusCode) : 'left',
        by: res.isForwarded === true ? 'consul' : 'gateway',
        fromMs: sinceMs === undefined ? null : timeClassOf(performance.now() - sinceMs),
        count: 1,
      },
      askerOf(kind, url, host, res, found),
    ),
  );
}

function hostOf({ headers, socket }: Exchange['req']): string {
  const node = headers[nodeHeader];
  if (typeof node === 'string') return node;
  const chain = headers['x-forwarded-for'];
  const first = typeof chain === 'string' ? (chain.split(',', 1)[0] ?? '').trim() : '';
  return first !== '' && isIP(first) !== 0 ? first : (socket.remoteAddress ?? '');
}

function askerOf(
  kind: RequestKind,
  url: string,
  host: string,
  { asked }: Exchange['res'],
  found: Found | undefined,
): Asker {
  const caller = asked?.caller;
  const token = asked?.token === '' && caller?.shares === '' ? undefined : asked?.token;
  if (kind === 'catalog-read' || kind === 'query') {
    const service = found?.service ?? servicePath.exec(url)?.[1];
    const datacenter = /[?&]dc=([^&]+)/.exec(url)?.[1];
    return { host, token, caller, service, datacenter, isEmpty: found?.isEmpty };
  }
  if (kind === 'session') {
    const [, verb, id] = sessionPath.exec(url) ?? [];
    return verb === 'renew' ? { host, token, caller, renews: id } : { host, token, caller, destroys: id };
  }
  return { host, token, caller, logsOut: kind === 'acl' && url.startsWith('/v1/acl/logout') };
}
