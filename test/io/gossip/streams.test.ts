import { networkInterfaces } from 'node:os';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { afterEach, describe, expect, test } from '@jest/globals';
import type { Endpoint } from '../../../src/wire/endpoint.ts';
import { bytesOf, closeStations, keyOf, ringOf, station, type Station } from './support.ts';

const cleanups: (() => void)[] = [];

afterEach(async () => {
  for (const clean of cleanups.splice(0)) clean();
  await closeStations();
});

interface Relay {
  readonly at: Endpoint;
  /** Connections so far. */
  readonly sockets: Socket[];
  /** Blocks the connections that exist, without closing them. */
  stall(): void;
  /** No longer passes on that a side closed its connection. */
  holdEnds(): void;
}

/** A relay between two transports that can fail as a network does, without a sign to either side. */
async function relay(to: Endpoint): Promise<Relay> {
  const sockets: Socket[] = [];
  const server = createServer({ allowHalfOpen: true }, (near) => {
    const far = connect({ host: to.address, port: to.port, allowHalfOpen: true });
    for (const [from, into] of [[near, far] as const, [far, near] as const]) {
      sockets.push(from);
      from.on('data', (chunk: Buffer) => into.write(chunk));
      from.on('end', () => into.end());
      from.on('error', () => into.destroy());
      from.on('close', () => into.destroy());
    }
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  cleanups.push(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return {
    at: { address: '127.0.0.1', port: (server.address() as AddressInfo).port },
    sockets,
    stall: () => {
      for (const socket of sockets) socket.removeAllListeners('data').pause();
    },
    holdEnds: () => {
      for (const socket of sockets) socket.removeAllListeners('end');
    },
  };
}

const keyring = (): ReturnType<typeof ringOf> => ringOf(keyOf(1));

function dial(to: Endpoint): Socket {
  const socket = connect(to.port, to.address);
  socket.on('error', () => undefined);
  socket.on('data', () => undefined);
  cleanups.push(() => socket.destroy());
  return socket;
}

describe('streams', () => {
  test('answers use the connection of the request, also where the endpoint of the other side cannot be reached', async () => {
    const b = await station({ keyring: keyring() });
    const between = await relay(b.transport.local);
    // This gateway cannot be reached at the endpoint that it names.
    const a = await station({ keyring: keyring(), advertise: { address: '192.0.2.1', port: 8301 } });
    a.transport.send(between.at, 'stream', bytesOf('question'));
    await b.until(() => b.received.length === 1);
    expect(b.received[0]!.from).toEqual({ address: '192.0.2.1', port: 8301 });
    b.transport.send(b.received[0]!.from, 'stream', bytesOf('answer'));
    await a.until(() => a.received.length === 1);
    expect(a.received[0]!.from).toEqual(between.at);
  });

  test('idle ones are closed without a loss, and opened again when they are needed', async () => {
    const options = { keyring: keyring(), idleMs: 40 };
    const [a, b] = [await station(options), await station({ keyring: keyring() })];
    for (const turn of [1, 2, 3]) {
      a.transport.send(b.transport.local, 'stream', bytesOf(`turn ${turn}`));
      await b.until(() => b.received.length === turn);
      await a.until(() => a.transport.stats().streamsOpen === 0);
      await b.until(() => b.transport.stats().streamsOpen === 0);
    }
    expect(a.transport.stats()).toMatchObject({ connects: 3, lost: {}, dropped: {} });
    expect(b.transport.stats()).toMatchObject({ lost: {}, dropped: {} });
  });

  test('a message arrives that the other side sent before it noticed that an idle one was closed', async () => {
    const b = await station();
    const between = await relay(b.transport.local);
    const a = await station({ idleMs: 40 });
    a.transport.send(between.at, 'stream', bytesOf('x'));
    await b.until(() => b.received.length === 1);
    between.holdEnds();
    await a.until(() => a.transport.stats().streamsOpen === 0);
    b.transport.send(a.transport.advertise, 'stream', bytesOf('crossed'));
    await a.until(() => a.received.length === 1);
    // It came over the first stream, of which only one direction had been closed: nobody opened another.
    expect([a, b].map(({ transport }) => transport.stats().connects)).toEqual([1, 0]);
  });

  test('dead ones are detected and replaced', async () => {
    const b = await station({ keyring: keyring() });
    const between = await relay(b.transport.local);
    const a = await station({ keyring: keyring(), silenceMsMax: 200 });
    a.transport.send(between.at, 'stream', bytesOf('before'));
    await b.until(() => b.received.length === 1);
    between.stall();
    a.transport.send(between.at, 'stream', bytesOf('into the void'));
    await a.until(() => a.transport.stats().dropped['half-open'] === 1);
    a.transport.send(between.at, 'stream', bytesOf('after'));
    await b.until(() => b.texts().includes('after'));
    expect(b.texts()).toEqual(['before', 'after']);
  });

  test('one that the peer has dialled, and that is blocked, is replaced by one in the other direction', async () => {
    const options = { keyring: keyring(), silenceMsMax: 600_000 };
    const [a, b] = [await station(options), await station(options)];
    const between = await relay(b.transport.local);
    a.transport.send(between.at, 'stream', bytesOf('before'));
    await b.until(() => b.received.length === 1);
    between.stall();
    const heartbeats = setInterval(() => b.transport.send(a.transport.local, 'stream', bytesOf('beat')), 50);
    cleanups.push(() => clearInterval(heartbeats));
    await a.until(() => a.texts().includes('beat'));
    expect(b.transport.stats()).toMatchObject({ connects: 1, streamsOpen: 2, dropped: {} });
  });

  test('silent ones that are alive stay open', async () => {
    // A busy machine may take 100 ms for an answer: the stream is closed after 400 ms without one.
    const [a, b] = [await station({ silenceMsMax: 200 }), await station()];
    a.transport.send(b.transport.local, 'stream', bytesOf('x'));
    await b.until(() => b.received.length === 1);
    const { framesIn } = a.transport.stats();
    await a.until(() => a.transport.stats().framesIn > framesIn + 3);
    expect(a.transport.stats()).toMatchObject({ streamsOpen: 1, dropped: {}, connects: 1 });
  });

  test('those that are alive outlast a pause of this process', async () => {
    const [a, b] = [await station({ silenceMsMax: 200 }), await station()];
    a.transport.send(b.transport.local, 'stream', bytesOf('x'));
    await b.until(() => b.received.length === 1);
    const { framesIn } = a.transport.stats();
    await a.until(() => a.transport.stats().framesIn > framesIn);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 700);
    await a.until(() => a.transport.stats().framesIn > framesIn + 1 || a.transport.stats().streamsOpen === 0);
    expect(a.transport.stats()).toMatchObject({ streamsOpen: 1, connects: 1 });
  });

  test('small messages do not wait behind bulk data that the receiver does not read', async () => {
    const b = await station({ keyring: keyring() });
    const between = await relay(b.transport.local);
    const a = await station({ keyring: keyring(), queueBytesMax: 64 * 1024 * 1024 });
    a.transport.send(between.at, 'stream', bytesOf('bulk begins'), true);
    await b.until(() => b.received.length === 1);
    between.stall();
    for (let i = 0; i < 200; i++) a.transport.send(between.at, 'stream', new Uint8Array(100_000), true);
    a.transport.send(between.at, 'stream', bytesOf('control'));
    await b.until(() => b.texts().includes('control'));
    expect(a.transport.stats().queueBytes).toBeGreaterThan(1_000_000);
  });

  test('frames that come together with the end of their connection are all read', async () => {
    const [a, b] = [await station({ keyring: keyring() }), await station({ keyring: keyring() })];
    const link = await relay(b.transport.local);
    a.transport.send(link.at, 'stream', bytesOf('first'));
    await b.until(() => b.texts().length === 1);
    const [near, far] = link.sockets as [Socket, Socket];
    const held: Buffer[] = [];
    near.removeAllListeners('data').on('data', (chunk: Buffer) => held.push(chunk));
    for (const bytes of [40_000, 40_000, 40_000, 10]) {
      a.transport.send(link.at, 'stream', bytesOf('x'.repeat(bytes)));
      await new Promise((resolve) => near.once('data', resolve));
    }
    far.end(Buffer.concat(held));
    await b.until(() => b.texts().length === 5);
    expect(b.texts().map((text) => text.length)).toEqual([5, 40_000, 40_000, 40_000, 10]);
  });

  test('megabytes of small messages all arrive, in order', async () => {
    // On a busy machine, queueing them takes longer than a connection may.
    const patient = { connectMsMax: 120_000, greetingMsMax: 120_000, silenceMsMax: 120_000 };
    const [a, b] = [
      await station({ keyring: keyring(), ...patient }),
      await station({ keyring: keyring(), ...patient }),
    ];
    const count = 20_000;
    for (let i = 0; i < count; i++)
      a.transport.send(b.transport.local, 'stream', bytesOf(`${i} ${'x'.repeat(200)}`));
    await b.until(() => b.transport.stats().messagesIn === count);
    const numbers = b.texts().map((text) => Number(text.split(' ')[0]));
    expect(numbers).toEqual(Array.from({ length: count }, (_, i) => i));
    expect(a.transport.stats().framesOut).toBeLessThan(count / 10);
  });
});

describe('limits for connections', () => {
  test('one without a complete hello is closed', async () => {
    const b = await station({ keyring: keyring(), greetingMsMax: 40 });
    const silent = dial(b.transport.local);
    const slow = dial(b.transport.local);
    slow.write(Uint8Array.of(0, 0, 0, 60, 0x67));
    await Promise.all(
      [silent, slow].map((socket) => new Promise((resolve) => socket.once('close', resolve))),
    );
    expect(b.transport.stats().dropped).toEqual({ 'handshake-timeout': 2 });
  });

  test('there is a highest number, and those without a hello are closed to make room for new ones', async () => {
    const b = await station({ streamsMax: 300 });
    const silent = Array.from({ length: 400 }, () => dial(b.transport.local));
    await b.until(() => b.transport.stats().accepts === 400);
    const a = await station();
    a.transport.send(b.transport.local, 'stream', bytesOf('let me in'));
    await b.until(() => b.received.length === 1);
    expect(b.transport.stats().dropped['streams-limit']).toBeGreaterThanOrEqual(400 - 256);
    for (const socket of silent) socket.destroy();
    const full = await station({ streamsMax: 0 });
    const refused = dial(full.transport.local);
    await new Promise((resolve) => refused.once('close', resolve));
    expect(full.transport.stats().dropped).toEqual({ 'streams-limit': 1 });
    full.transport.send(b.transport.local, 'stream', bytesOf('no'));
    full.transport.flush();
    expect(full.lost).toEqual([{ messages: 1, reason: 'streams-limit' }]);
  });

  test('packets and connections of addresses that are not allowed are refused', async () => {
    const b = await station({ allowed: (address) => address !== '127.0.0.1' });
    const a = await station();
    a.transport.send(b.transport.local, 'packet', bytesOf('x'));
    a.transport.send(b.transport.local, 'stream', bytesOf('x'));
    await b.until(() => b.transport.stats().dropped['not-allowed'] === 2);
    await a.until(() => a.lost.length === 1);
    expect(b.received).toEqual([]);
  });
});

/** The loopback addresses of this machine: some have no IPv6. */
const both = Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === '::1'))
  ? ['::1', '::']
  : ['127.0.0.1'];

test.each(both)('speaks on %s, to either family that it has', async (address) => {
  const a: Station = await station({ bind: { address, port: 0 }, allowPlaintext: true });
  const b: Station = await station({
    bind: { address: address === '::' ? '127.0.0.1' : address, port: 0 },
  });
  for (const channel of ['packet', 'stream'] as const) {
    a.transport.send(b.transport.local, channel, bytesOf(channel));
  }
  await b.until(() => b.received.length === 2);
  const packet = b.received.find(({ channel }) => channel === 'packet');
  b.transport.send(packet!.from, 'packet', bytesOf('answer'));
  await a.until(() => a.received.length === 1);
  expect(a.received[0]!.from).toEqual(b.transport.local);
});
