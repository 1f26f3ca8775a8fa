import { connect as connectTcp, type Socket } from 'node:net';
import { connect as connectTls, type ConnectionOptions } from 'node:tls';
import { lookup } from '../../src/io/host/lookup.ts';
import { authorityOf, chooseProxy, hostPortOfUrl, type HostPort } from './choose-proxy.ts';
import { clientTls, indicatedName, type ClientTlsSettings } from './client-tls.ts';
import type { ConnectionKind } from './kinds.ts';
import { tunnelByHttp, tunnelBySocks } from './tunnel.ts';

export interface Destination extends HostPort {
  /** Unset: the connection has no TLS. */
  readonly tls?: ClientTlsSettings | undefined;
  /** Offered in the handshake (ALPN). */
  readonly protocols?: readonly string[];
  /** Replaces the proxy of the environment. */
  readonly proxy?: URL | undefined;
}

/**
 * Opens a connection by the rules of its kind, and resolves after the handshake. `signal` destroys it, also later. As in Go, a
 * tunnel is made by the proxy of `HTTPS_PROXY`, even if the connection has no TLS.
 */
export async function dial(kind: ConnectionKind, to: Destination, signal: AbortSignal): Promise<Socket> {
  // A malformed key throws here, before anything is open.
  const tls = to.tls && { ...clientTls(kind, to.tls), ALPNProtocols: [...(to.protocols ?? [])] };
  const proxy = to.proxy ?? chooseProxy(kind, 'https', to);
  if (proxy === undefined) return open(to, tls, signal);
  const socket = await dialProxy(kind, proxy, signal);
  try {
    await (isSocks(proxy) ? tunnelBySocks : tunnelByHttp)(socket, proxy, to).catch((error: unknown) => {
      throw proxyError(proxy, error);
    });
    return tls === undefined ? socket : await open(to, { ...tls, socket }, signal);
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

export function isSocks({ protocol }: URL): boolean {
  return protocol === 'socks5:' || protocol === 'socks5h:';
}

/** Connects to the proxy itself. A proxy with `https://` is verified by the authorities of the machine. */
export async function dialProxy(kind: ConnectionKind, proxy: URL, signal: AbortSignal): Promise<Socket> {
  try {
    if (!/^https?:$/.test(proxy.protocol) && !isSocks(proxy))
      throw new Error(`its scheme must be http, https or socks5, not ${proxy.protocol.slice(0, -1)}`);
    return await open(
      hostPortOfUrl(proxy),
      proxy.protocol === 'https:' ? clientTls(kind, {}) : undefined,
      signal,
    );
  } catch (error) {
    throw proxyError(proxy, error);
  }
}

/** Connects without a proxy. */
export function open(
  { host, port }: HostPort,
  tls: ConnectionOptions | undefined,
  signal: AbortSignal,
): Promise<Socket> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const hostPort = { host, port, lookup };
    const socket = tls
      ? connectTls({ ...hostPort, servername: indicatedName(host), ...tls })
      : connectTcp(hostPort);
    const abort = (): void => void socket.destroy(signal.reason as Error);
    signal.addEventListener('abort', abort, { once: true });
    socket.once('close', () => signal.removeEventListener('abort', abort));
    // Not `once`: a later error must not end the process.
    socket.on('error', reject).once(tls ? 'secureConnect' : 'connect', () => resolve(socket));
  });
}

/** It has no code, which would be taken for that of the server, and does not show the proxy's password. */
function proxyError(proxy: URL, cause: unknown): Error {
  return new Error(`proxy ${authorityOf(hostPortOfUrl(proxy))}: ${reasonOf(cause)}`, { cause });
}

/** A failure to reach any of several addresses has no message of its own. */
export function reasonOf(error: unknown): string {
  const { message, code } = error as NodeJS.ErrnoException;
  return message || String(code);
}
