import { anonymousSecret } from '../../src/state/acl/values.ts';
import { parseGoDuration } from '../wire/go-duration.ts';
import { nodeHeader, type ApiRequest, type Method } from '../wire/http.ts';
import { encodePath } from '../wire/key-path.ts';
import { parseIndex } from '../wire/read-options.ts';
import { clientKey } from '../wire/client-key.ts';

/** A request as it goes to Consul. */
export interface UpstreamRequest {
  readonly method: Method;
  /** Path and query, percent-encoded. */
  readonly path: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array | AsyncIterable<Uint8Array> | undefined;
  /** How long Consul may wait before it responds. Undefined: the request is no blocking query. */
  readonly blocksMs: number | undefined;
  /** Names the client for fair queuing. It is not sent. */
  readonly client?: string;
  /** See `Route.statusShowsHealth`. */
  readonly statusShowsHealth?: true;
}

/** The client's headers that mean something to Consul. */
const forwardedHeaders = [
  'accept',
  'accept-encoding',
  'authorization',
  'cache-control',
  'content-encoding',
  'content-type',
  'user-agent',
  'x-consul-namespace',
  'x-consul-partition',
  'x-consul-token',
] as const;

/** Consul waits this long by default and at most. It adds up to a sixteenth at random. */
const waitMsDefault = 300_000;
const waitMsMax = 600_000;
export const jitterFraction = 16;

/**
 * The token under which a client's request is forwarded. `token` is the client's own, or else this agent's default token. Without
 * any token the request would get the default token of the server that receives it, which is not meant for this client.
 */
export function forwardedToken(token: string): string {
  return token || anonymousSecret;
}

/**
 * A client's request as it is forwarded. An index above `highest`, the highest that Consul has shown, is left out: the
 * client has it from a gateway, and Consul would let it wait for its whole time. Infinity keeps every index.
 */
export function upstreamRequest(request: ApiRequest, highest: number): UpstreamRequest {
  const { method, query, body } = request;
  const strip = method === 'GET' && Number.isFinite(highest) && indexOf(request) > BigInt(highest);
  const raw = strip ? without(query.raw, 'index') : query.raw;
  const headers: Record<string, string> = {};
  for (const name of forwardedHeaders) {
    const value = request.header(name);
    if (value !== undefined) headers[name] = value;
  }
  // A token in the query may have characters that no header can carry. It takes precedence upstream too.
  if (query.get('token') === '') headers['x-consul-token'] = forwardedToken(request.token);
  // Prepared queries may sort by the address of the client, which Consul sees only so.
  if (request.path.startsWith('/v1/query/'))
    headers['x-forwarded-for'] = request.header('x-forwarded-for') ?? request.remoteAddress;
  return {
    method,
    path: `${encodePath(request.path)}${raw === '' ? '' : `?${raw}`}`,
    headers,
    client: clientKey(
      request.header(nodeHeader),
      request.header('x-forwarded-for'),
      request.remoteAddress,
      request.token,
    ),
    body: body.length > 0 ? body : request.stream,
    blocksMs: method === 'GET' && !strip && blocks(request) ? blocksMs(query.get('wait')) : undefined,
  };
}

/** Whether a request may be sent again although it may have arrived: a read, or the renewal of a session. */
export function isIdempotent({ method, path }: UpstreamRequest): boolean {
  return method === 'GET' || path.startsWith('/v1/session/renew/');
}

/**
 * The headers of a request, with one that says where its body ends. Node adds none to a DELETE, and the server would then read
 * the body as a further request.
 */
export function framedHeaders({ headers, body }: UpstreamRequest): UpstreamRequest['headers'] {
  if (body instanceof Uint8Array) return { ...headers, 'content-length': String(body.length) };
  return body === undefined || 'content-length' in headers
    ? headers
    : { ...headers, 'transfer-encoding': 'chunked' };
}

function blocks(request: ApiRequest): boolean {
  return indexOf(request) > 0n || (request.query.has('hash') && request.path.startsWith('/v1/agent/'));
}

function indexOf({ query }: ApiRequest): bigint {
  return BigInt(parseIndex(query.get('index')) ?? 0);
}

/** The wait with the most that Consul may add. */
function blocksMs(text: string): number {
  const parsed = parseGoDuration(text === '' ? '0' : text);
  const ms = parsed.ok ? parsed.value / 1e6 : 0;
  const bounded = Math.min(ms <= 0 ? waitMsDefault : ms, waitMsMax);
  return bounded * (1 + 1 / jitterFraction);
}

export interface QueryPart {
  /** Decoded. */
  readonly name: string;
  /** Decoded. */
  readonly value: string;
  /** As it came. */
  readonly raw: string;
}

/** The parameters of a query, in their order. */
export function queryParts(raw: string): readonly QueryPart[] {
  if (raw === '') return [];
  return raw.split('&').map((pair) => {
    const cut = pair.indexOf('=');
    const [name, value] = cut < 0 ? [pair, ''] : [pair.slice(0, cut), pair.slice(cut + 1)];
    return { name: decode(name), value: decode(value), raw: pair };
  });
}

/** A query without one of its parameters. */
export function without(raw: string, unwanted: string): string {
  return queryParts(raw)
    .filter(({ name }) => name !== unwanted)
    .map((part) => part.raw)
    .join('&');
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text.replaceAll('+', ' '));
  } catch {
    return text;
  }
}
