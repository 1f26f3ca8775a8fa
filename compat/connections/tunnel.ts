import { once } from 'node:events';
import { request } from 'node:http';
import type { Socket } from 'node:net';
import { unescape } from 'node:querystring';
import { authorityOf, type Place } from './choose-proxy.ts';

/** The header with the user and password of a proxy's URL, if it has them. */
export function proxyAuthorization({ username, password }: URL): Readonly<Record<string, string>> {
  if (username === '' && password === '') return {};
  const pair = Buffer.from(`${unescape(username)}:${unescape(password)}`);
  return { 'Proxy-Authorization': `Basic ${pair.toString('base64')}` };
}

/** Asks an HTTP proxy, at the other end of `socket`, to connect it to `place`. */
export function tunnelByHttp(socket: Socket, proxy: URL, place: Place): Promise<void> {
  const path = authorityOf(place);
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

const [socksVersion, noLogin, byPassword, connectCommand] = [5, 0, 2, 1];
const addressTypes = { ipv4: 1, name: 3, ipv6: 4 };

/** The same for SOCKS 5 (RFC 1928 and 1929). The host is sent as text, and the proxy looks it up. */
export async function tunnelBySocks(socket: Socket, proxy: URL, place: Place): Promise<void> {
  const counted = (text: string): readonly number[] => [Buffer.byteLength(text), ...Buffer.from(text)];
  const ask = (bytes: readonly number[], count: number): Promise<Buffer> => {
    socket.write(Buffer.from(bytes));
    return take(socket, count);
  };
  const methods = proxy.username === '' ? [noLogin] : [noLogin, byPassword];
  const [version, method = -1] = await ask([socksVersion, methods.length, ...methods], 2);
  if (version !== socksVersion) throw new Error('it does not speak SOCKS 5');
  if (!methods.includes(method)) throw new Error('it requires another kind of login');
  if (method === byPassword) {
    const login = [proxy.username, proxy.password].flatMap((text) => counted(unescape(text)));
    if ((await ask([1, ...login], 2))[1] !== 0) throw new Error('it refuses the user or password');
  }
  const target = [addressTypes.name, ...counted(place.host), place.port >> 8, place.port & 0xff];
  const [, reply, , type, first = 0] = await ask([socksVersion, connectCommand, 0, ...target], 5);
  if (reply !== 0) throw new Error(`it does not connect to ${authorityOf(place)} (SOCKS reply ${reply})`);
  // The rest of the proxy's own address, and its port.
  await take(socket, (type === addressTypes.ipv4 ? 3 : type === addressTypes.ipv6 ? 15 : first) + 2);
}

async function take(socket: Socket, count: number): Promise<Buffer> {
  for (;;) {
    const bytes = socket.read(count) as Buffer | null;
    if (bytes?.length === count) return bytes;
    if (bytes !== null || socket.destroyed) throw new Error('it closed the connection');
    const done = new AbortController();
    const events = ['readable', 'close'].map((name) => once(socket, name, { signal: done.signal }));
    await Promise.race(events).finally(() => done.abort());
  }
}
