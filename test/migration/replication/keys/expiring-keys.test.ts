import { randomUUID } from 'node:crypto';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { until, type ReplicationFixture } from '../fixture.ts';
import { Mirrored } from '../mirrored.ts';

jest.setTimeout(60_000);

let all: Mirrored;
beforeEach(() => void (all = new Mirrored()));
afterEach(() => all.stop());

const keys = Array.from({ length: 200 }, (_, nth) => `results/${nth}`);

/** Each key gets a session of its own, unless `sessions` is lower than their number. */
function store(behavior: 'release' | 'delete', sessions = keys.length): void {
  const { source } = all;
  const ids = Array.from({ length: sessions }, () => randomUUID());
  for (const id of ids) source.sessions.set(id, behavior);
  source.sessionIndex = ++source.index;
  for (const [nth, key] of keys.entries())
    source.set(key, 'x', { session: ids[nth % sessions] ?? '', lockIndex: 1 });
}

async function copied(fixture: ReplicationFixture): Promise<ReplicationFixture> {
  await all.caughtUp(fixture);
  // The holders are read in the background, and all of them are known once a further tick has read none.
  let [reads, calm] = [0, 0];
  await until(() => {
    [reads, calm] = [all.source.sessionReads, reads === all.source.sessionReads ? calm + 1 : 0];
    return reads > 0 && calm > 20;
  });
  return fixture;
}

function endSessionsAndKeys(): void {
  all.source.sessions.clear();
  all.source.sessionIndex = all.source.delete(...keys);
}

/** Resolves once the breaker asks, with the number of keys that the gateway has kept. */
async function keptAtQuestion(fixture: ReplicationFixture): Promise<number> {
  await until(() => fixture.replication.progress('kv', '')?.breaker !== undefined);
  return Object.keys(fixture.keys()).length;
}

test.each([
  ['before the initial copy, with a session each', true, 200],
  ['later, with a session each', false, 200],
  ['later, all with one session', false, 1],
])('keys that were stored %s expire without a question', async (_, isEarly, sessions) => {
  if (isEarly) store('delete', sessions);
  const fixture = await all.mirrored({ other: 'x' });
  if (!isEarly) store('delete', sessions);
  await copied(fixture);
  endSessionsAndKeys();
  await all.caughtUp(fixture);
  expect(fixture.marks.filter((mark) => mark.startsWith('mass-delete'))).toEqual([]);
});

test('one list of sessions proves the expiry of keys in many parts', async () => {
  const { source } = all;
  const many = Array.from({ length: 1200 }, (_, nth) => ({
    key: `results/${nth % 40}/${nth}`,
    id: randomUUID(),
  }));
  for (const { id } of many) source.sessions.set(id, 'delete');
  source.sessionIndex = ++source.index;
  for (const { key, id } of many) source.set(key, 'x', { session: id, lockIndex: 1 });
  const fixture = await copied(await all.mirrored({ other: 'x' }, { limits: { leafNamesMax: 32 } }));
  const ended = many.slice(0, 800);
  source.sessionReads = 0;
  for (const { id } of ended) source.sessions.delete(id);
  source.sessionIndex = source.delete(...ended.map(({ key }) => key));
  await all.caughtUp(fixture);
  expect(source.sessionReads).toBe(1);
  expect(fixture.marks.filter((mark) => mark.startsWith('mass-delete'))).toEqual([]);
});

test('the breaker asks about deleted keys whose sessions are alive', async () => {
  store('delete');
  const fixture = await copied(await all.mirrored({ other: 'x' }));
  all.source.deleteTree('results/');
  expect(await keptAtQuestion(fixture)).toBeGreaterThan(100);
});

test('the breaker asks about deleted keys whose ended sessions only released them', async () => {
  store('release');
  const fixture = await copied(await all.mirrored({ other: 'x' }));
  endSessionsAndKeys();
  expect(await keptAtQuestion(fixture)).toBeGreaterThan(100);
});

test('the breaker asks if Consul was restored to a time before the keys and their sessions', async () => {
  all.source.set('other', 'x');
  const [snapshot, { sessionIndex }] = [all.source.snapshot(), all.source];
  store('delete');
  const fixture = await copied(await all.mirrored({}));
  all.source.sessions.clear();
  all.source.sessionIndex = sessionIndex;
  all.source.restore(snapshot);
  all.source.set('after', 'x');
  expect(await keptAtQuestion(fixture)).toBeGreaterThan(100);
});

test('expired keys do not hide the loss of other keys', async () => {
  store('delete');
  const others = Object.fromEntries(keys.map((key) => [`app/${key}`, 'x']));
  const fixture = await copied(await all.mirrored(others));
  endSessionsAndKeys();
  all.source.deleteTree('app/');
  expect(await keptAtQuestion(fixture)).toBeGreaterThan(100);
});

test.each([
  ['delete', true],
  ['release', false],
] as const)(
  'whether the breaker asks about scattered deletions between new keys with the behavior %s: %s',
  async (behavior, asks) => {
    const others = Array.from({ length: 300 }, (_, nth) => `app/${nth}`);
    const fixture = await all.mirrored(Object.fromEntries(others.map((key) => [key, 'x'])));
    all.source.delete(...others.slice(0, 40));
    await all.caughtUp(fixture);
    store(behavior);
    await copied(fixture);
    all.source.delete(...others.slice(40, 80));
    await (asks ? keptAtQuestion(fixture) : all.caughtUp(fixture));
    expect(fixture.marks.some((mark) => mark.startsWith('mass-delete'))).toBe(asks);
  },
);

test('the breaker asks if Consul was emptied, although it has had new sessions since', async () => {
  const empty = all.source.snapshot();
  store('delete');
  const fixture = await copied(await all.mirrored({ other: 'x' }));
  all.source.sessions.clear();
  all.source.restore(empty);
  all.source.sessionIndex = ++all.source.index;
  expect(await keptAtQuestion(fixture)).toBeGreaterThan(100);
});
