import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server } from 'node:net';
import { Readable } from 'node:stream';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { GatewayClient } from '../../../../compat/host/gateway-client.ts';
import { bodyOf, type Call, type GatewayReply } from '../../../../compat/http/multiplex/client.ts';
import { windowBytes } from '../../../../compat/http/multiplex/frames.ts';
import { headerOf } from '../../../../compat/proxy/replies.ts';
import { kvRoutes } from '../../../../compat/routes/kv/kv.ts';
import type { Route } from '../../../../compat/routes/route.ts';
import { json } from '../../../../compat/wire/http.ts';
import { until } from '../../../support/until.ts';
import { HttpFixture } from '../http-fixture.ts';

// The agent's client and the gateway's server, with a relay between them that counts bytes.

let gateway: HttpFixture;
let client: GatewayClient;
let relay: Server;
let url: string;
let received: number;
/** Each makes the relay drop one open connection silently. */
let drops: (() => void)[];
let download: { madeBytes: number; isClosed: boolean };

async function* endless(): AsyncGenerator<Uint8Array> {
  try {
    for (; ; download.madeBytes += 65_536) yield Buffer.alloc(65_536);
  } finally {
    download.isClosed = true;
  }
}

const routes: readonly Route[] = [
  ...kvRoutes,
  {
    path: '/v1/grapevine/agents/ready',
    methods: { GET: () => json({ commits: true }) },
    common: 'none',
    state: 'same',
  },
  {
    path: '/v1/endless',
    methods: {
      GET: () => ({ kind: 'download', contentType: 'text/plain', open: Promise.resolve(endless()) }),
    },
    common: 'none',
    state: 'same',
  },
];

beforeEach(async () => {
  [received, download] = [0, { madeBytes: 0, isClosed: false }];
  drops = [];
  gateway = await new HttpFixture({
    routes,
    server: { multiplexes: true, connectionsPerClientMax: 5 },
  }).open();
  relay = createServer((near) => {
    const far = connect(gateway.port, '127.0.0.1').on('data', ({ length }) => (received += length));
    for (const socket of [near, far]) socket.on('error', () => undefined).on('close', () => near.destroy());
    near.pipe(far).pipe(near);
    drops.push(() => far.unpipe(near));
  });
  await once(relay.listen(0, '127.0.0.1'), 'listening');
  url = `http://127.0.0.1:${(relay.address() as AddressInfo).port}`;
  client = new GatewayClient(undefined);
  await client.readiness(url);
});
afterEach(async () => {
  jest.restoreAllMocks();
  client.close();
  await gateway.close();
  relay.close();
});

const get = (path: string): Call =>
  client.forward(url, {
    method: 'GET',
    path,
    headers: {},
    body: undefined,
    blocksMs: path.includes('index=') ? 1 : undefined,
  });
const put = (path: string, value: string): Call =>
  client.forward(url, { method: 'PUT', path, headers: {}, body: Buffer.from(value), blocksMs: undefined });

async function replyOf({ sent }: Call): Promise<GatewayReply> {
  const outcome = await sent;
  if (outcome.kind === 'failed') throw new Error(outcome.why);
  return outcome.reply;
}

const textOf = async (call: Call): Promise<string> =>
  (await bodyOf(await replyOf(call), Infinity)).toString();

test('1,000 blocking queries need one connection, and those that are cancelled end at the gateway', async () => {
  expect(await textOf(put('/v1/kv/a', 'one'))).toBe('true');
  const index = headerOf((await replyOf(get('/v1/kv/a'))).headers, 'x-consul-index');
  const calls = Array.from({ length: 1000 }, () => get(`/v1/kv/a?raw&index=${index}`));
  await gateway.untilWaiting(1000);
  for (const call of calls.splice(0, 600)) call.cancel();
  await gateway.untilWaiting(400);
  await textOf(put('/v1/kv/a', 'two'));
  expect(new Set(await Promise.all(calls.map(textOf)))).toEqual(new Set(['two']));
});

test('a host past the limit of blocking queries gets 429 for those, and can still write and watch a lock', async () => {
  await textOf(put('/v1/kv/a', 'one'));
  const { index } = await gateway.request('/v1/kv/a');
  const calls = Array.from({ length: 1100 }, () => get(`/v1/kv/a?index=${index}&x=${'x'.repeat(60_000)}`));
  expect((await replyOf(calls.at(-1)!)).status).toBe(429);
  expect(await textOf(put('/v1/kv/b', 'written'))).toBe('true');
  expect(await textOf(get(`/v1/kv/b?consistent&raw&index=1&x=${'x'.repeat(60_000)}`))).toBe('written');
});

test("a priority request passes while the connection of the host's other requests is stuck", async () => {
  await textOf(put('/v1/kv/lock', 'held'));
  for (const drop of drops) drop();
  expect(await textOf(get('/v1/kv/lock?consistent&raw'))).toBe('held');
});

test.each([30, 1000])(
  'when one of %i keys changes, the agent receives the difference and rebuilds the list',
  async (count) => {
    await Promise.all(
      Array.from({ length: count }, (_, n) =>
        textOf(put(`/v1/kv/list/${n}`, randomBytes(300).toString('hex'))),
      ),
    );
    const first = await replyOf(get('/v1/kv/list/?recurse'));
    const waiting = get(`/v1/kv/list/?recurse&index=${headerOf(first.headers, 'x-consul-index')}&wait=1m`);
    await gateway.untilWaiting(1);
    received = 0;
    await gateway.put('/v1/kv/list/17', 'changed');
    expect(await textOf(waiting)).toBe((await gateway.request('/v1/kv/list/?recurse')).text);
    expect(received).toBeLessThan(1000);
  },
);

test('a gateway that does not have the last response sends the whole body', async () => {
  const value = randomBytes(100_000).toString('hex');
  await gateway.put('/v1/kv/long', value);
  expect(await textOf(get('/v1/kv/long?raw'))).toBe(value);
  await gateway.close();
  gateway = await new HttpFixture({ routes, server: { multiplexes: true } }).open();
  await gateway.put('/v1/kv/long', `${value}!`);
  client.leaveConnections(url, 0);
  expect(await textOf(get('/v1/kv/long?raw'))).toBe(`${value}!`);
});

test('a client that does not read stops its own response only, and ends it by leaving', async () => {
  const { body } = await replyOf(get('/v1/endless'));
  if (!(body instanceof Readable)) throw new Error('an endless body is a stream');
  for (let n = 0; n < 100; n++) expect(await textOf(put('/v1/kv/a', String(n)))).toBe('true');
  expect(download.madeBytes).toBeLessThanOrEqual(2 * windowBytes);
  let read = 0;
  for await (const chunk of body) if ((read += (chunk as Buffer).length) > 20 * windowBytes) break;
  await until(() => download.isClosed);
});

test('after 10 s of silence a dropped connection is replaced, and one that responds to its ping is kept', async () => {
  await textOf(put('/v1/kv/a', 'one'));
  for (const drop of drops) drop();
  const waiting = get(`/v1/kv/a?raw&index=${(await gateway.request('/v1/kv/a')).index}`);
  await gateway.untilWaiting(1);
  const lost = put('/v1/kv/b', 'lost');
  const now = performance.now.bind(performance);
  jest.spyOn(performance, 'now').mockImplementation(() => now() + 7000);
  await client.readiness(url);
  expect(await lost.sent).toMatchObject({ kind: 'failed', unsent: false });
  await textOf(put('/v1/kv/a', 'two'));
  expect(await textOf(waiting)).toBe('two');
});

test('a write counts as unsent only if its connection never opened', async () => {
  await textOf(put('/v1/kv/a', 'one'));
  const sent = put('/v1/kv/a', 'two');
  client.close();
  expect(await sent.sent).toMatchObject({ kind: 'failed', unsent: false });
  await gateway.close();
  expect(await put('/v1/kv/a', 'three').sent).toMatchObject({ kind: 'failed', unsent: true });
});

test.each([
  ['a frame that is too long', Buffer.from('ffffffff', 'hex')],
  ['a frame of an unknown type', Buffer.from('00000009630000000100000000', 'hex')],
  ['a request whose head is not JSON', Buffer.from('0000000a0100000001000000017b', 'hex')],
])('%s closes the connection', async (_, bytes) => {
  const raw = await gateway.raw();
  raw.write('CONNECT grapevine-short HTTP/1.1\r\nHost: x\r\n\r\n');
  await raw.until((text) => text.startsWith('HTTP/1.1 200'));
  raw.write(bytes);
  await raw.closed;
  expect(gateway.defects).toEqual([]);
});

test('after a move was prepared, a read and a renewal open no connection, and nor does the protocol', async () => {
  const present = `http://127.0.0.1:${gateway.port}`;
  const requests = [
    { method: 'GET', path: '/v1/kv/a', headers: {}, body: undefined, blocksMs: undefined },
    { method: 'PUT', path: '/v1/session/renew/id', headers: {}, body: undefined, blocksMs: undefined },
  ] as const;
  const sendAll = (to: string): Promise<unknown> =>
    Promise.all(requests.map((request) => replyOf(client.forward(to, request))));
  await client.readiness(present);
  await sendAll(present);
  // The fixture allows a client five connections.
  client.leaveConnections(present, 60_000);
  await client.prepare(url, present, 60_000);
  const opened = drops.length;
  await sendAll(url);
  await client.heartbeat(url, { id: '' }, 60_000);
  expect(drops).toHaveLength(opened);
});
