import { once } from 'node:events';
import { createServer } from 'node:net';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { setMaxListeners } from 'node:events';
import { upstreamRequest } from '../../../../compat/proxy/upstream-request.ts';
import { FakePhases, ruleOf } from '../../../support/live-gateway.ts';
import { apiRequest } from '../../../support/state.ts';
import { MigratingGateway } from '../../migrating-gateway.ts';
import { FakeServer } from '../../fake-consul/server.ts';

let source: FakeServer;
let migrating: MigratingGateway;
const phases = (): FakePhases => new FakePhases(ruleOf('kv', '', 'passthrough'));

beforeEach(async () => {
  source = await new FakeServer().open();
  migrating = await new MigratingGateway(source.address, phases()).open();
});
afterEach(async () => {
  await migrating.close();
  await source.close();
});

const get = (path: string, more: { headers?: Record<string, string>; signal?: AbortSignal } = {}) =>
  migrating.http.request(path, more);

test('a request goes to Consul as it came: method, path, query, body and the client’s own token', async () => {
  source.bend = () => ({ status: 200, body: 'true' });
  await migrating.http.request('/v1/kv/a%20b/%3Fc?flags=7&cas=%31&x', {
    method: 'PUT',
    body: 'whole\u0000body',
    headers: { 'X-Consul-Token': 'secret', 'Content-Type': 'application/x-odd', Cookie: 'no' },
  });
  await get('/v1/catalog/services?token=in-query', { headers: { Authorization: 'Bearer b' } });
  const [put, read] = source.seen;
  expect([put?.method, put?.url, put?.body]).toEqual([
    'PUT',
    '/v1/kv/a%20b/%3Fc?flags=7&cas=%31&x',
    'whole\u0000body',
  ]);
  expect(put?.headers['x-consul-token']).toBe('secret');
  expect(put?.headers['content-type']).toBe('application/x-odd');
  expect(put?.headers['cookie']).toBeUndefined();
  expect([read?.url, read?.headers['authorization']]).toEqual([
    '/v1/catalog/services?token=in-query',
    'Bearer b',
  ]);
});

test('a request that Consul refuses for its rate limit is sent again, and the client gets the later response', async () => {
  source.bend = () =>
    source.seen.length <= 2
      ? { status: 503, body: 'rate limit exceeded, try again later' }
      : { status: 200, body: 'true' };
  const { status, text } = await migrating.http.request('/v1/kv/a', { method: 'PUT', body: 'x' });
  expect([status, text, source.seen.map(({ body }) => body)]).toEqual([200, 'true', ['x', 'x', 'x']]);
});

test('the client gets Consul’s status, headers and body unchanged', async () => {
  source.bend = (_, res) => {
    res.writeHead(409, {
      'X-Odd-Name': 'kept',
      'X-Consul-Index': '77',
      'Content-Type': 'text/odd',
      'Keep-Alive': 'timeout=9',
    });
    res.end('why not');
    return 'handled';
  };
  const answer = await get('/v1/kv/a');
  expect([answer.status, answer.text, answer.index]).toEqual([409, 'why not', 77]);
  expect(answer.headers).toMatchObject({ 'x-odd-name': 'kept', 'content-type': 'text/odd' });
  expect(answer.headers['keep-alive']).not.toBe('timeout=9');
  expect(answer.headers['x-consul-default-acl-policy']).toBeUndefined();
});

test('a large answer arrives whole, compressed or not', async () => {
  const large = Buffer.alloc(3_000_000, 'grape');
  source.bend = (_, res) => {
    res.writeHead(200, { 'Content-Encoding': 'gzip' });
    res.end(large);
    return 'handled';
  };
  const answer = await get('/v1/kv/app/?recurse', { headers: { 'Accept-Encoding': 'gzip' } });
  expect(answer.headers['content-encoding']).toBe('gzip');
  expect(answer.bytes.equals(large)).toBe(true);
});

test('an answer that breaks off at Consul breaks off for the client, too', async () => {
  source.bend = (_, res, socket) => {
    res.writeHead(200, { 'Content-Length': '2000000' });
    res.write(Buffer.alloc(600_000), () => socket.destroy());
    return 'handled';
  };
  await expect(get('/v1/kv/?recurse')).rejects.toThrow(/aborted|closed|hang up/);
});

test('the request at Consul ends when the client goes away', async () => {
  const closed = new Promise<void>((resolve) => {
    source.bend = (_, res) => {
      res.on('close', resolve);
      gone.abort();
      return 'handled';
    };
  });
  const gone = new AbortController();
  await expect(get('/v1/kv/a', { signal: gone.signal })).rejects.toThrow(/aborted|closed|hang up/);
  await closed;
});

test('a blocking query waits at Consul, unless its index is above all that Consul has shown', async () => {
  source.set('a', 'one');
  const first = await get('/v1/kv/a');
  expect(first.index).toBe(11);
  const waiting = get('/v1/kv/a?index=11&wait=60s');
  while (source.seen.length < 2) await new Promise((resolve) => setTimeout(resolve, 2));
  source.set('a', 'two');
  expect((await waiting).index).toBe(12);
  const moved = await get('/v1/kv/a?index=1700000000000000&wait=60s&stale');
  expect([moved.status, moved.index]).toEqual([200, 12]);
  expect(source.seen.at(-1)?.url).toBe('/v1/kv/a?wait=60s&stale');
});

test.each([
  ['/v1/event/list', 11],
  ['/v1/event/list?name=deploy', 11],
  ['/v1/kv/a?dc=other', 11],
  ['/v1/catalog/nodes?stale&dc=other', 11],
  ['/v1/query/web/execute', 11],
  ['/v1/catalog/nodes?dc=dc1', 5e15],
  ['/v1/session/list', 5e15],
])(
  'after a high index at %s, the Raft index of the own datacenter is taken to be %d',
  async (path, known) => {
    source.set('a', 'one');
    await get('/v1/kv/a');
    source.bend = (_, res) => {
      res.writeHead(200, { 'X-Consul-Index': String(5e15) }).end('[]');
      return 'handled';
    };
    expect(await migrating.proxy?.ask({ method: 'GET', path, token: '' })).toMatchObject({ status: 200 });
    expect(migrating.proxy?.highWater).toBe(known);
  },
);

test('a blocking query keeps the hash of an event, and the higher index of another datacenter', async () => {
  source.bend = (_, res) => {
    res.writeHead(200, { 'X-Consul-Index': '900' }).end('[]');
    return 'handled';
  };
  await get('/v1/kv/a?dc=other');
  await get('/v1/kv/a?dc=other&index=900&wait=10ms');
  await get('/v1/kv/a?index=1700000000000000&wait=10ms');
  const indexes = source.seen.map(({ url }) => /index=(\d+)/.exec(url)?.[1]);
  expect(new Set(indexes)).toEqual(new Set([undefined, '900']));
  expect(migrating.proxy?.highestIndexAt('/v1/event/list')).toBe(Infinity);
});

test('a blocking query is given the longest time that Consul may take', () => {
  const blocks = (query: string): number | undefined =>
    upstreamRequest(apiRequest('GET', `/v1/kv/a?${query}`), Infinity).blocksMs;
  expect(blocks('index=1&wait=16s')).toBe(17_000);
  expect(blocks('index=1')).toBe(318_750);
  expect(blocks('index=1&wait=60m')).toBe(637_500);
  expect([blocks('wait=16s'), blocks('index=0')]).toEqual([undefined, undefined]);
});

test('while Consul does not answer, clients get Consul’s error, and the log has one line', async () => {
  await source.close();
  for (let at = 0; at < 3; at += 1) {
    const answer = await get('/v1/kv/a');
    expect([answer.status, answer.text.startsWith('rpc error making call: ')]).toEqual([500, true]);
    expect(answer.headers['content-type']).toBe('text/plain; charset=utf-8');
  }
  const put = await migrating.http.request('/v1/kv/a', { method: 'PUT', body: 'x' });
  expect(put.status).toBe(500);
  expect(migrating.gateway.base.complaints).toEqual(['Consul does not respond']);
  expect(migrating.gateway.counts.get('proxy.unreachable')).toBe(4);
  source = await new FakeServer().open();
});

test('requests that the first address cannot have seen go to the next one, and later requests, too', async () => {
  const other = await new FakeServer().open();
  other.set('a', 'there');
  const free = createServer().listen(0, '127.0.0.1');
  await once(free, 'listening');
  const { port } = free.address() as { port: number };
  free.close();
  await once(free, 'close');
  const both = await new MigratingGateway(`127.0.0.1:${port}`, phases(), {
    addresses: [`127.0.0.1:${port}`, other.address],
  }).open();
  expect((await both.http.request('/v1/kv/b', { method: 'PUT', body: 'x' })).text).toBe('true');
  expect((await both.http.request('/v1/kv/a')).status).toBe(200);
  expect(other.text('b')).toBe('x');
  await both.close();
  await other.close();
});

test('a write that Consul may have seen is not sent twice', async () => {
  source.bend = (_seen, _res, socket) => {
    socket.destroy();
    return 'handled';
  };
  const answer = await migrating.http.request('/v1/kv/a', { method: 'PUT', body: 'x' });
  expect([answer.status, source.seen.length]).toEqual([500, 1]);
});

test('blocking queries never take the last connections', async () => {
  const few = await new MigratingGateway(source.address, phases(), { connectionsMax: 4 }).open();
  source.set('a', 'one');
  await few.http.request('/v1/kv/a');
  const gone = new AbortController();
  const waiting = [1, 2, 3].map((n) =>
    few.http.request(`/v1/kv/a?index=11&wait=60s&n=${n}`, { signal: gone.signal }).catch(() => undefined),
  );
  while (source.seen.length < 4) await new Promise((resolve) => setTimeout(resolve, 2));
  expect((await few.http.request('/v1/kv/a')).status).toBe(200);
  gone.abort();
  await Promise.all(waiting);
  await few.close();
});

test('a request is answered with 429 while 4,096 others wait for a connection', async () => {
  const few = await new MigratingGateway(source.address, phases(), { connectionsMax: 4 }).open();
  const gone = new AbortController();
  setMaxListeners(0, gone.signal);
  const request = {
    method: 'GET',
    path: '/v1/kv/a',
    headers: {},
    body: undefined,
    blocksMs: undefined,
  } as const;
  const replies = Array.from({ length: 1 + 4096 + 1 }, async () => few.proxy?.pass(request, gone.signal));
  expect(few.proxy?.status).toMatchObject({ underWay: 1, waiting: 4096 });
  expect((await replies.at(-1))?.status).toBe(429);
  gone.abort();
  await Promise.all(replies);
  await few.close();
});

test('an unknown path is not counted if Consul responds with 404, as the gateways do', async () => {
  source.bend = () => ({ status: 404, body: '' });
  expect((await get('/v1/operator/license')).status).toBe(404);
  const { interceptor } = migrating.requests;
  expect(interceptor.unsupported.counts['GET /v1/operator/license']).toBeUndefined();
  source.bend = () => ({ status: 200, body: '{}' });
  await get('/v1/operator/license');
  expect(interceptor.unsupported.counts['GET /v1/operator/license']).toBe(1);
});

test('endpoints that a gateway lacks go to Consul during a migration, and are counted', async () => {
  source.bend = () => ({ status: 200, body: '[]' });
  for (const path of ['/v1/config/service-defaults', '/v1/query', '/v1/peerings', '/v1/peerings']) {
    expect((await get(path)).text).toBe('[]');
  }
  const posted = await migrating.http.request('/v1/peering/token', { method: 'POST', body: '{"a":1}' });
  expect(posted.status).toBe(200);
  expect(source.seen.at(-1)?.body).toBe('{"a":1}');
  expect(migrating.requests.interceptor.unsupported.counts).toMatchObject({
    'GET /v1/config/': 1,
    'GET /v1/peerings': 2,
    'POST /v1/peering/token': 1,
  });
});
