import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { FakePhases, ruleOf } from '../../../support/live-gateway.ts';
import { MigratingGateway } from '../../migrating-gateway.ts';
import { FakeServer } from '../../fake-consul/server.ts';

let source: FakeServer;
let migrating: MigratingGateway;

beforeEach(async () => {
  source = await new FakeServer().open();
});
afterEach(async () => {
  await migrating.close();
  await source.close();
});

const open = async (connectionsMax = 64): Promise<void> => {
  const phases = new FakePhases(ruleOf('kv', '', 'passthrough'));
  migrating = await new MigratingGateway(source.address, phases, { connectionsMax }).open();
};
type Got = Awaited<ReturnType<typeof migrating.http.request>>;
const get = (path: string, more: Parameters<typeof migrating.http.request>[1] = {}): Promise<Got> =>
  migrating.http.request(path, more);
const until = async (holds: () => boolean): Promise<void> => {
  while (!holds()) await new Promise((resolve) => setTimeout(resolve, 2));
};
const watchers = (count: number): Promise<void> =>
  until(() => {
    const status: { readonly watchers?: number } | undefined = migrating.proxy?.status;
    return status?.watchers === count;
  });
const many = (count: number): readonly number[] => Array.from({ length: count }, (_, at) => at);

test('clients with the same blocking query share one request at Consul, and all get its answer', async () => {
  await open();
  const index = source.set('a', 'one');
  const read = await get('/v1/kv/a');
  expect(read.index).toBe(index);
  const waiting = many(100).map((at) => get(`/v1/kv/a?index=${index}&wait=${60 + at}s`));
  await watchers(100);
  expect(source.waiting).toBe(1);
  const next = source.set('a', 'two');
  const answers = await Promise.all(waiting);
  expect(new Set(answers.map((answer) => answer.index))).toEqual(new Set([next]));
  expect(new Set(answers.map((answer) => answer.text)).size).toBe(1);
  // One request was sent before most clients came, one after.
  expect(source.seen.length).toBeLessThanOrEqual(3);
  expect(migrating.gateway.counts.get('proxy.watch_answers shared')).toBe(100);
});

test('clients with another token, query or encoding do not share a request', async () => {
  await open();
  const index = source.set('a', 'one');
  await get('/v1/kv/a');
  const gone = new AbortController();
  const query = `index=${index}&wait=60s`;
  const each = [
    get(`/v1/kv/a?${query}`, { signal: gone.signal }),
    get(`/v1/kv/a?${query}`, { signal: gone.signal, headers: { 'X-Consul-Token': 'other' } }),
    get(`/v1/kv/a?${query}&token=third`, { signal: gone.signal }),
    get(`/v1/kv/a?${query}&raw`, { signal: gone.signal }),
    get(`/v1/kv/a?${query}`, { signal: gone.signal, headers: { 'Accept-Encoding': 'gzip' } }),
    get(`/v1/kv/a?wait=30s&index=${index}`, { signal: gone.signal, headers: { 'User-Agent': 'mine' } }),
  ];
  const ended = Promise.allSettled(each);
  await watchers(6);
  await until(() => source.waiting >= 5);
  expect(source.waiting).toBe(5);
  gone.abort();
  await ended;
  // Without clients the request at Consul ends.
  await until(() => source.waiting === 0);
});

test('the queries of a crowd that came together end at different times', async () => {
  await open(400);
  const index = source.set('a', 'one');
  await get('/v1/kv/a');
  const gone = new AbortController();
  const watch = (at: number): Promise<Got> =>
    get(`/v1/kv/a?index=${index}&wait=5m&token=t${at}`, { signal: gone.signal });
  const ended = Promise.allSettled(many(150).map(watch));
  await until(() => source.waiting === 150);
  expect(new Set(source.seen.flatMap(({ url }) => /wait=\w+/.exec(url) ?? [])).size).toBe(50);
  gone.abort();
  await ended;
});

test('the other clients go on waiting when one goes away', async () => {
  await open();
  const index = source.set('a', 'one');
  await get('/v1/kv/a');
  const gone = new AbortController();
  const leaving = get(`/v1/kv/a?index=${index}`, { signal: gone.signal }).catch(() => 'gone');
  await watchers(1);
  const staying = get(`/v1/kv/a?index=${index}`);
  await watchers(2);
  gone.abort();
  expect(await leaving).toBe('gone');
  await watchers(1);
  expect(source.waiting).toBe(1);
  const next = source.set('a', 'two');
  expect((await staying).index).toBe(next);
});

test('a client with an outdated index is answered at once, and the others go on waiting', async () => {
  await open();
  const old = source.set('a', 'one');
  const index = source.set('a', 'two');
  await get('/v1/kv/a');
  const waiting = get(`/v1/kv/a?index=${index}&wait=60s`);
  await watchers(1);
  const late = await get(`/v1/kv/a?index=${old}&wait=60s`);
  expect(late.index).toBe(index);
  await watchers(1);
  const next = source.set('a', 'three');
  expect((await waiting).index).toBe(next);
});

test('each client is answered when its own wait is over', async () => {
  await open();
  const index = source.set('a', 'one');
  await get('/v1/kv/a');
  const long = get(`/v1/kv/a?index=${index}&wait=60s`);
  await watchers(1);
  const short = await get(`/v1/kv/a?index=${index}&wait=20ms`);
  expect([short.status, short.index]).toEqual([200, index]);
  await watchers(1);
  const next = source.set('a', 'two');
  expect((await long).index).toBe(next);
});

test('no query waits at Consul for longer than 25 s, since some versions of Consul cut answers after 30 s', async () => {
  await open();
  const index = source.set('a', 'one');
  await get('/v1/kv/a');
  const gone = new AbortController();
  const waiting = get(`/v1/kv/a?index=${index}&wait=10m`, { signal: gone.signal }).catch(() => 'gone');
  await until(() => source.waiting === 1);
  expect(source.seen.at(-1)?.url).toContain('wait=25000ms');
  gone.abort();
  await waiting;
});

test('a client that waits alone costs one request, and gets its answer', async () => {
  await open();
  const index = source.set('a', 'one');
  await get('/v1/kv/a');
  const before = source.seen.length;
  const answer = await get(`/v1/kv/a?index=${index}&wait=30ms`);
  expect([answer.index, source.seen.length - before]).toEqual([index, 1]);
});

test('all clients that wait hear of an error', async () => {
  await open();
  const index = source.set('a', 'one');
  await get('/v1/kv/a');
  const waiting = many(20).map(() => get(`/v1/kv/a?index=${index}&wait=60s`));
  await watchers(20);
  await source.close();
  const answers = await Promise.all(waiting);
  expect(new Set(answers.map(({ status }) => status))).toEqual(new Set([500]));
  source = await new FakeServer().open();
});

test('each client asks itself for an answer that is too long to share', async () => {
  await open();
  const index = source.set('a', 'one');
  await get('/v1/kv/a');
  const waiting = many(3).map(() => get(`/v1/kv/a?index=${index}&wait=60s`));
  await watchers(3);
  const next = source.set('a', 'l'.repeat(9_000_000));
  for (const answer of await Promise.all(waiting)) {
    expect([answer.index, answer.bytes.length > 12_000_000]).toEqual([next, true]);
  }
}, 30_000);

test('with more watches than connections, the watches get time slices, and no change is lost', async () => {
  await open(8);
  const keys = many(40).map((at) => `k${at}`);
  for (const key of keys) source.set(key, 'first');
  // The gateway learns Consul's highest index.
  await get('/v1/kv/?keys');
  const seen = new Map<string, number>();
  const rounds = 3;
  let most = 0;
  source.bend = () => {
    most = Math.max(most, source.connections);
    return undefined;
  };
  const watchesIt = async (key: string): Promise<void> => {
    let index = source.entries.get(key)?.modifyIndex ?? 0;
    for (let round = 0; round < rounds; round += 1) {
      const answer = await get(`/v1/kv/${key}?index=${index}&wait=60s`);
      expect([key, answer.status, answer.index > index]).toEqual([key, 200, true]);
      index = answer.index;
      seen.set(key, (seen.get(key) ?? 0) + 1);
    }
  };
  const all = Promise.all(keys.map(watchesIt));
  for (let round = 0; round < rounds; round += 1) {
    await watchers(40);
    for (const key of keys) source.set(key, `change ${round}`);
    await until(() => [...seen.values()].filter((times) => times > round).length === keys.length);
  }
  await all;
  expect(most).toBeLessThanOrEqual(8);
  expect(migrating.gateway.counts.get('proxy.watch_turns')).toBeGreaterThan(0);
});

test('a list that is merged of both sides shares the request at Consul', async () => {
  await open();
  migrating.phases.set(ruleOf('kv', '', 'passthrough'), ruleOf('kv', 'own/', 'cutover'));
  source.set('a', 'one');
  const first = await get('/v1/kv/?recurse');
  const waiting = many(30).map(() => get(`/v1/kv/?recurse&index=${first.index}&wait=60s`));
  await watchers(30);
  expect(source.waiting).toBe(1);
  source.set('b', 'two');
  for (const answer of await Promise.all(waiting)) expect(answer.index).toBeGreaterThan(first.index);
});
