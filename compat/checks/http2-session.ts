import type { ClientHttp2Session } from 'node:http2';
import { authorityOf } from '../connections/choose-proxy.ts';
import type { ClientTlsSettings } from '../connections/client-tls.ts';
import { dial } from '../connections/dial.ts';
import { splitHostPort } from './go-errors.ts';

/** As in Go. Nobody would listen to the errors of a pushed stream, so they would end the process. */
export const settings = { enablePush: false };

/** Opens HTTP/2 to `host:port` for one run of a check. `signal` ends the connection, and the caller destroys the session. */
export async function openSession(
  kind: 'grpcCheck' | 'h2pingCheck',
  address: string,
  tls: ClientTlsSettings | undefined,
  signal: AbortSignal,
): Promise<ClientHttp2Session> {
  const hostPort = splitHostPort(address);
  if ('problem' in hostPort) throw new Error(`dial tcp: ${hostPort.problem}`);
  const { connect } = await import('node:http2');
  const origin = new URL(`${tls ? 'https' : 'http'}://${authorityOf(hostPort).replace(/%.*\]/, ']')}`);
  const socket = await dial(kind, { ...hostPort, tls, protocols: ['h2'] }, signal);
  // Its streams and pings report the error.
  return connect(origin, { createConnection: () => socket, settings }).on('error', () => undefined);
}
