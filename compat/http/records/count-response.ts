import { unescape } from 'node:querystring';
import { ownReadHeader } from '../../light/protocol.ts';
import { nodeHeader } from '../../wire/http.ts';
import {
  type Asker,
  outcomeOf,
  type RequestKind,
  type ResponseSink,
  timeClassOf,
  twoOwners,
} from '../../wire/response-counts.ts';
import type { Exchange } from '../exchange.ts';
import {
  failedConditionOf,
  isDeniedTxn,
  isEmptyCatalog,
  isFalse,
  isSplitTxn,
  queryResultOf,
} from './found-in-body.ts';
import { readHeadOf } from './found-in-head.ts';
import { clientHost } from '../../incident/client-host.ts';
import { isUnrestricted } from '../../acl/access-control.ts';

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
const narrowing = /[?&](?:tag|filter|node-meta|peer)=|\/connect\//;
/** A client that asks for such a wait expects its response at once. */
const shortWait = /[?&]wait=[\d.]{1,3}[mun]s/;
const keysPath = '/v1/kv/';

type Draft = { -readonly [Name in keyof Asker]: Asker[Name] };

/** Counts the response to a request once it is sent, or its client has left. */
export function countResponse(sink: ResponseSink | undefined, { req, res }: Exchange): void {
  const kind = sink && kindOf(req);
  if (sink === undefined || kind === undefined) return;
  const { url = '', method } = req;
  const [sinceMs, waits] = [performance.now(), waiting.test(url)];
  // A closed socket no longer knows its address.
  const asker: Draft = { host: hostOf(req), method, url, token: undefined, caller: undefined };
  noteRequest(asker, kind, url);
  let isSplit = false;
  res.onReply = (headers, body) => {
    isSplit = kind === 'txn' && body !== undefined && isSplitTxn(body);
    if (kind === 'kv-read' || kind === 'catalog-read' || kind === 'query') asker.head = readHeadOf(headers);
    if (body !== undefined && !isSplit) noteBody(asker, kind, body, res.asked?.body);
  };
  res.on('close', () => {
    const { asked } = res;
    const tookMs = performance.now() - sinceMs;
    asker.caller = asked?.caller;
    asker.token = asked?.token === '' && isUnrestricted(asked.caller) ? undefined : asked?.token;
    const index = waits && !shortWait.test(url) ? /[?&]index=([^&]+)/.exec(url)?.[1] : undefined;
    if (index !== undefined) asker.blocked = { index, tookMs };
    const response = {
      kind,
      outcome:
        res.headersSent && res.writableFinished
          ? isSplit
            ? twoOwners
            : outcomeOf(res.statusCode, res.statusShowsHealth)
          : 'left',
      by: res.isForwarded === true ? 'consul' : 'gateway',
      fromMs: waits ? null : timeClassOf(tookMs),
      count: 1,
    };
    if (ownReadHeader in req.headers) sink.readForDns?.(response, asker);
    else sink.add(response, asker);
  });
}

/** Undefined: it is no request of Consul's clients. */
export function kindOf({ url = '', method, headers }: Exchange['req']): RequestKind | undefined {
  if (headers['x-grapevine-ui'] !== undefined) return undefined;
  if (url.startsWith(keysPath)) return method === 'GET' ? 'kv-read' : 'kv-write';
  const segment = clientPath.exec(url)?.[1];
  if (segment === undefined) return undefined;
  const [read, write = read] = kinds.get(segment) ?? ['other'];
  return method === 'GET' ? read : write;
}

export function hostOf({ headers, socket }: Exchange['req']): string {
  return clientHost(headers[nodeHeader], headers['x-forwarded-for'], socket.remoteAddress ?? '');
}

function noteRequest(asker: Draft, kind: RequestKind, url: string): void {
  const cut = url.indexOf('?');
  if (kind === 'kv-read' || kind === 'kv-write')
    asker.key = url.slice(keysPath.length, cut < 0 ? undefined : cut);
  else if (kind === 'catalog-read') {
    asker.service = servicePath.exec(url)?.[1];
    asker.isNarrowed = narrowing.test(url);
  } else if (kind === 'session') {
    const [, verb, id] = sessionPath.exec(url) ?? [];
    asker[verb === 'renew' ? 'renews' : 'destroys'] = id;
  } else if (kind === 'acl') asker.logsOut = url.startsWith('/v1/acl/logout');
  if (cut >= 0) asker.datacenter = /[?&]dc=([^&]+)/.exec(url)?.[1];
}

function noteBody(
  asker: Draft,
  kind: RequestKind,
  body: string | Uint8Array,
  sent: Uint8Array | undefined,
): void {
  const { url = '', key = '' } = asker;
  // A list of checks in some state, or of a service's checks, is empty on a good day.
  if (kind === 'catalog-read' && !checksPath.test(url)) asker.isEmpty = isEmptyCatalog(body);
  else if (kind === 'query' && executePath.test(url)) Object.assign(asker, queryResultOf(body));
  else if (kind === 'kv-write' && isFalse(body)) {
    const index = /[?&]cas=(\d+)/.exec(url)?.[1];
    asker.failedWrite = { key: unescape(key), index: index === undefined ? undefined : Number(index) };
  } else if (kind === 'txn' && sent !== undefined) {
    asker.isDenied = isDeniedTxn(body);
    asker.failedWrite = failedConditionOf(sent, body);
  }
}
