import { request } from 'node:http';
import type { Socket } from 'node:net';
import { unescape } from 'node:querystring';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { authorityOf, hostPortOfUrl, type HostPort } from './choose-proxy.ts';

/** The header with the user and password of a proxy's URL, if it has them. */
export function proxyAuthorization({ username, password }: URL): Readonly<Record<string, string>> {
  if (username === '' && password === '') return {};
  const pair = Buffer.from(`${unescape(username)}:${unescape(password)}`);
  return { 'Proxy-Authorization': `Basic ${pair.toString('base64')}` };
}

/** Asks an HTTP proxy, at the other end of `socket`, to connect it to `hostPort`. */
export function tunnelByHttp(socket: Socket, proxy: URL, hostPort: HostPort): Promise<void> {
  const path = authorityOf(hostPort);
  const headers = { Host: path, Connection: 'keep-alive', ...proxyAuthorization(proxy) };
  return new Promise((resolve, reject) => {
    request({ method: 'CONNECT', path, headers, createConnection: () => socket })
      .on('error', reject)
      .once('connect', ({ statusCode, statusMessage }, _, early) => {
        if (statusCode !== 200) return reject(new Error(`CONNECT ${path}: ${statusCode} ${statusMessage}`));
        socket.unshift(early);
        return resolve();
      })
      .end();
  });
}

/** The same for SOCKS 5. A host name is sent as text, and the proxy looks it up. */
export async function tunnelBySocks(socket: Socket, proxy: URL, { host, port }: HostPort): Promise<void> {
  const { SocksClient } = await import('socks');
  const login = proxy.username !== '' && {
    userId: unescape(proxy.username),
    password: unescape(proxy.password),
  };
  await SocksClient.createConnection({
    command: 'connect',
    existing_socket: socket,
    proxy: { type: 5, ...hostPortOfUrl(proxy), ...login },
    destination: { host, port },
  }).catch((error: Error) => {
    // Its error has these options, with the password.
    throw new Error(error.message);
  });
  // What came with the proxy's reply is emitted in the next turn, where HTTP/2 would miss it. So it is put back, and a listener for
  // `readable` keeps the socket from flowing until then.
  const [putBack, ignore] = [(early: Buffer): void => socket.unshift(early), (): void => undefined];
  socket.on('readable', ignore).on('data', putBack);
  await nextTurn();
  socket.off('data', putBack).off('readable', ignore);
}
