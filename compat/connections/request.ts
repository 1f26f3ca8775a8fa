import { Agent, request, type ClientRequest, type IncomingMessage, type RequestOptions } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import type { Duplex } from 'node:stream';
import { callbackify } from 'node:util';
import { lookup } from '../../src/io/host/lookup.ts';
import { authorityOf, chooseProxy, hostPortOfUrl } from './choose-proxy.ts';
import type { ClientTlsSettings } from './client-tls.ts';
import { dial, dialProxy, isSocks, open, type Destination } from './dial.ts';
import type { ConnectionKind } from './kinds.ts';
import { proxyAuthorization } from './tunnel.ts';

interface Head extends Pick<RequestOptions, 'method' | 'insecureHTTPParser' | 'maxHeaderSize'> {
  readonly path: string;
  /** A list has names and values, alternating. */
  readonly headers: Readonly<Record<string, string | string[]>> | string[];
  readonly signal: AbortSignal;
}

/**
 * Begins an HTTP request on a connection of its own, which `wrap` may put a filter on. An HTTP proxy gets a request without TLS
 * with its whole URL, because proxies often allow tunnels only to port 443.
 */
export async function beginRequest(
  kind: ConnectionKind,
  to: Destination,
  head: Head,
  wrap = (socket: Duplex): Duplex => socket,
): Promise<ClientRequest> {
  const { signal, path, headers } = head;
  const begin = (socket: Duplex, changes?: Partial<Head>): ClientRequest =>
    requestOn(socket, to, { ...head, ...changes }, wrap);
  if (to.tls) return begin(await dial(kind, to, signal));
  const proxy = to.proxy ?? chooseProxy(kind, 'http', to);
  if (proxy === undefined) return begin(await open(to, undefined, signal));
  if (isSocks(proxy)) return begin(await dial(kind, { ...to, proxy }, signal));
  const login = proxyAuthorization(proxy);
  return begin(await dialProxy(kind, proxy, signal), {
    path: `http://${authorityOf(to).replace(/:80$/, '')}${path}`,
    headers: Array.isArray(headers)
      ? [...headers, ...Object.entries(login).flat()]
      : { ...headers, ...login },
  });
}

/** As `beginRequest`, on a connection that is open. */
export function requestOn(
  socket: Duplex,
  to: Destination,
  head: Head,
  wrap: (socket: Duplex) => Duplex,
): ClientRequest {
  try {
    const hostPort = { host: to.host, port: to.port, defaultPort: to.tls ? 443 : 80 };
    return request({ ...hostPort, ...head, createConnection: () => wrap(socket) });
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

export interface UrlRequest {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string | string[]>>;
  readonly body?: string | undefined;
  readonly signal: AbortSignal;
  /** For a URL with `https://`. */
  readonly tls?: ClientTlsSettings;
  readonly proxy?: URL | undefined;
}

/** Sends one request, and resolves when its response begins. It follows no redirect. */
export async function sendRequest(
  kind: ConnectionKind,
  url: URL,
  { method = 'GET', headers = {}, body, signal, tls = {}, proxy }: UrlRequest,
): Promise<IncomingMessage> {
  if (!/^https?:$/.test(url.protocol)) throw new Error(`unsupported protocol scheme ${url.protocol}`);
  const to = { ...hostPortOfUrl(url), tls: url.protocol === 'https:' ? tls : undefined, proxy };
  const login = proxyAuthorization(url)['Proxy-Authorization'];
  const sent = await beginRequest(kind, to, {
    method,
    path: url.pathname + url.search,
    headers: { ...(login && { Authorization: login }), ...headers },
    signal,
  });
  return new Promise((resolve, reject) =>
    sent
      .once('response', resolve)
      .on('error', reject)
      .end(body && Buffer.from(body)),
  );
}

/**
 * An agent for the library of a cloud, whose own rules for proxies differ from Go's. Such libraries use plain HTTP only for the
 * metadata of the machine, which takes no proxy.
 */
export function cloudAgent(protocol: string, connectionMsMax: number): Agent {
  if (protocol !== 'https:') return new Agent({ lookup });
  const agent = new HttpsAgent();
  agent.createConnection = ({ host, port }, done) => {
    const to = { host: host ?? '', port: Number(port), tls: {} };
    callbackify(dial)('cloud', to, AbortSignal.timeout(connectionMsMax), (error, socket) =>
      done?.(error, socket),
    );
    return undefined;
  };
  return agent;
}
