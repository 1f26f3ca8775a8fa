import { expect, test } from '@jest/globals';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { dial } from '../../../compat/connections/dial.ts';
import { startProxy, startSocksProxy } from './proxies.ts';

// A gRPC server without TLS speaks first, and HTTP/2 takes from a socket only what is in its buffer.
test.each([
  ['HTTP', startProxy],
  ['SOCKS', startSocksProxy],
])("a tunnel by %s keeps the bytes that came with the proxy's reply", async (_, start) => {
  const server = createServer((socket) => socket.end('later'));
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  const { port } = server.address() as AddressInfo;
  const proxy = new URL((await start('first, ')).url);
  const socket = await dial('grpcCheck', { host: '127.0.0.1', port, proxy }, new AbortController().signal);
  await nextTurn();
  expect(await text(socket)).toBe('first, later');
  server.close();
});
