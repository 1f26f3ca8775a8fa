import { setMaxListeners } from 'node:events';
import type { ServerResponse } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import type { ProxiedReply } from '../../../../compat/http/interceptor.ts';
import type { Method } from '../../../../compat/wire/http.ts';
import { SourceProxy } from '../../../../migration/consul/proxy/source-proxy.ts';
import { txnBody } from '../../../../migration/consul/write/consul-txn.ts';
import { consulOver, LiveGateway, sourceSettings } from '../../../support/live-gateway.ts';
import { until } from '../../../support/until.ts';
import { FakeServer } from '../../fake-consul/server.ts';

let consul: FakeServer;
let proxy: SourceProxy;
let gone: AbortController;
/** Consul does not respond to requests with `stuck` in their URL. */
let stuck: ServerResponse[];

beforeEach(async () => {
  consul = await new FakeServer().open();
  proxy = new SourceProxy(new LiveGateway(), sourceSettings(consul.address, { timeoutMs: 3_600_000 }));
  [gone, stuck] = [new AbortController(), []];
  setMaxListeners(0, gone.signal);
  consul.bend = ({ url }, res) => {
    if (!url.includes('stuck')) return { status: 200, body: '' };
    stuck.push(res);
    return 'handled';
  };
});
afterEach(async () => {
  gone.abort();
  proxy.close();
  await consul.close();
});

function send(line: string, client = 'job', signal = gone.signal): Promise<ProxiedReply> {
  const [method, path] = line.split(' ') as [Method, string];
  const blocksMs = /index=|hash=/.test(path) ? 600_000 : undefined;
  return proxy.pass({ method, path: `/v1/${path}`, headers: {}, body: undefined, blocksMs, client }, signal);
}

/** Sends 100 different requests that get stuck, from so many clients. */
async function fill(line: string, clients = 100, signal = gone.signal): Promise<void> {
  for (let n = 0; n < 100; n++)
    void send(`${line}${line.includes('?') ? '&' : '?'}stuck=${n}`, `job${n % clients || ''}`, signal);
  await until(() => stuck.length >= proxy.status.underWay);
}

const kinds = [
  'PUT session/renew/id?dc=dc1',
  'PUT agent/check/pass/beat',
  'GET status/leader',
  'GET kv/lock?consistent',
  'GET acl/token/self',
  'GET health/service/web',
  'PUT kv/a',
  'GET kv/a?stale',
  'GET kv/a?recurse',
  'GET kv/a?dc=far',
];

test.each(kinds)(
  '%s is served while all other kinds of requests are stuck, within the 64 connections',
  async (kind) => {
    for (const other of [...kinds, 'GET kv/a?index=1']) if (other !== kind) await fill(other);
    expect((await send(kind)).status).toBe(200);
    expect(consul.connections).toBeLessThanOrEqual(64);
  },
);

test.each([
  ['GET kv/a?dc=far', 'GET kv/a?dc=near'],
  ['GET kv/a?dc=far', 'PUT session/renew/id?dc=far'],
  ['PUT session/renew/id?dc=far', 'PUT session/renew/id'],
  ['GET kv/a?dc=far&index=1', 'GET kv/a?index=1'],
  ['GET kv/a?dc=far&index=1', 'GET kv/a?dc=near&index=1'],
  ['GET kv/a?keys', 'GET kv/b?keys'],
  ['GET query/db/execute', 'GET health/service/web'],
  ['GET agent/service/web?hash=1', 'GET catalog/services'],
  ['GET agent/monitor', 'GET snapshot'],
])('one client that is stuck with %s leaves a slot for %s', async (flood, other) => {
  await fill(flood, 1);
  const reply = send(other, 'quiet');
  expect(proxy.status.underWay).toBe(stuck.length + 1);
  expect((await reply).status).toBe(200);
});

test("a client's write waits for one of another client's hundred", async () => {
  await fill('PUT kv/a', 1);
  const reply = send('PUT kv/b', 'quiet');
  for (const response of stuck.slice(0, 2)) response.end();
  expect((await reply).status).toBe(200);
});

test.each(['kv/lock?consistent', 'kv/semaphore/?recurse&consistent', 'session/info/id?'])(
  'the monitor %s gets the next slot among watches that get time slices, and keeps it',
  async (path) => {
    await fill('GET kv/a?index=1');
    const before = consul.seen.length;
    const reply = send(`GET ${path}&index=1`);
    stuck[0]?.end();
    await reply;
    expect(consul.seen[before]?.url).toMatch(/(consistent|info).*wait=25000ms/);
  },
);

test("a transaction that only checks keys does not wait behind its token's writes", async () => {
  await fill('PUT kv/a', 1);
  const ask = (body: string) => proxy.ask({ method: 'PUT', path: '/v1/txn', token: 'job', body });
  void ask('[{"KV":{"Verb":"check-index","Key":"a"}},{"KV":{"Verb":"set","Key":"a"}}]');
  expect(await ask(txnBody([{ key: 'a', index: 1 }], [], []))).toMatchObject({ status: 200 });
  expect(consul.seen.filter(({ url }) => url === '/v1/txn')).toHaveLength(1);
});

test('the term key is read for a monitor while all reads and writes are stuck', async () => {
  for (const line of ['GET kv/a', 'PUT kv/a']) await fill(line);
  await consulOver(proxy).forClient.readKey('_gw/term/app');
  expect(consul.seen.at(-1)?.url).toContain('_gw/term/app');
});

test.each([
  ['a large prefix fetch few lists at once', 600_000, { underWay: 32, waiting: 8 }],
  ['a semaphore do not wait when their time is over', 1, { underWay: 40, waiting: 0 }],
])('consistent watchers of %s, and the monitor of a lock passes them', async (_, blocksMs, status) => {
  proxy.close();
  proxy = new SourceProxy(new LiveGateway(), sourceSettings(consul.address, { connectionsMax: 600 }));
  // In both cases no shared response serves them, so each watcher fetches the list for itself.
  const { bend } = consul;
  const tooLarge = { status: 200, body: 'x'.repeat(9_000_000) };
  consul.bend = (seen, ...rest) =>
    blocksMs > 1 && seen.url.includes('index=') ? tooLarge : bend(seen, ...rest);
  const path = '/v1/kv/prefix/?recurse&consistent&stuck&index=1';
  for (let n = 0; n < 40; n++)
    void proxy.pass(
      { method: 'GET', path, headers: {}, body: undefined, blocksMs, client: `job${n}` },
      gone.signal,
    );
  await until(() => proxy.status.watchers === 0);
  expect(proxy.status).toMatchObject(status);
  expect((await send('GET kv/lock?consistent', 'job39')).status).toBe(200);
});

test("a renewal is served while the gateway's own connections are stuck, and their queue is full", async () => {
  const ask = () =>
    proxy.ask({ method: 'GET', path: '/v1/kv/stuck', token: '', isOwn: true, signal: gone.signal });
  for (let n = 0; n < 16 + 4096; n++) void ask();
  expect(await ask()).toMatchObject({ kind: 'unsent' });
  await until(() => stuck.length >= 16);
  expect([(await send('PUT session/renew/id')).status, stuck.length]).toEqual([200, 16]);
});

test('delays are measured by class, and without refusals, lists and reads that any server may serve', async () => {
  const add = jest.spyOn(proxy.clients, 'add');
  consul.bend = ({ url }) => ({ status: url.includes('denied') ? 403 : 200, body: '' });
  const left = ['PUT kv/denied', 'GET kv/a?max_stale=5s', 'GET kv/a?recurse', 'GET kv/a?dc=far'];
  for (const line of [...left, 'GET kv/a?stale', 'GET kv/a', 'PUT kv/a']) await send(line);
  expect(add.mock.calls.map(([, requestClass]) => requestClass)).toEqual(['stale', 'read', 'write']);
});

test('requests for a silent datacenter keep their slots after their clients have left, as they do at Consul', async () => {
  const impatient = new AbortController();
  setMaxListeners(0, impatient.signal);
  await fill('GET kv/a?dc=far', 1, impatient.signal);
  impatient.abort();
  await send('GET kv/a');
  await until(() => proxy.status.underWay <= stuck.length);
  expect(proxy.status).toMatchObject({ underWay: stuck.length, waiting: 0 });
  for (const response of stuck) response.end('late');
  await until(() => proxy.status.underWay === 0);
});

test('clients that do not read their long responses free their connections, and later get every byte', async () => {
  const long = Buffer.alloc(3_000_000, 'grape');
  consul.bend = (_, res) => {
    res.end(long);
    return 'handled';
  };
  const begun = await Promise.all(
    Array.from({ length: 20 }, async () => {
      const chunks = ((await send('GET kv/?recurse')).body as AsyncIterable<Buffer>)[Symbol.asyncIterator]();
      return { first: (await chunks.next()).value as Buffer, rest: { [Symbol.asyncIterator]: () => chunks } };
    }),
  );
  for (const { first, rest } of begun)
    expect(Buffer.concat([first, await buffer(rest)]).equals(long)).toBe(true);
  await until(() => proxy.status.underWay === 0);
});
