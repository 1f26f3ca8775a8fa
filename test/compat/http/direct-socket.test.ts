import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { readDirectly, writeDirectly } from '../../../compat/http/direct-socket.ts';

let client: Socket;
let socket: Socket;

beforeEach(async () => {
  const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  client = connect((server.address() as AddressInfo).port, '127.0.0.1');
  [[socket]] = (await Promise.all([once(server, 'connection'), once(client, 'connect')])) as [[Socket], []];
  server.close();
});
afterEach(() => {
  client.destroy();
  socket.destroy();
});

test('this Node lets a socket be read directly, and no chunk is overwritten by a later one', async () => {
  const [sent, chunks] = [randomBytes(300_000), [] as Buffer[]];
  expect(readDirectly(socket, (chunk) => chunks.push(chunk) > 0)).toBe(true);
  client.end(sent);
  await once(socket.resume(), 'end');
  expect(Buffer.concat(chunks).equals(sent)).toBe(true);
});

test('what the system does not take at once arrives whole, and before what is written later', async () => {
  const chunks = [100, 30_000_000, 7, 50].map((bytes) => randomBytes(bytes));
  writeDirectly(socket, chunks.slice(0, 3));
  expect(socket.writableLength).toBeGreaterThan(0);
  writeDirectly(socket, chunks.slice(3));
  socket.end();
  expect((await buffer(client)).equals(Buffer.concat(chunks))).toBe(true);
});

test('a write to a broken connection is an error of the socket, and throws nothing', async () => {
  await once(client.resetAndDestroy(), 'close');
  writeDirectly(socket, [Buffer.from('late')]);
  expect(await once(socket, 'error')).toMatchObject([{ syscall: 'write' }]);
});
