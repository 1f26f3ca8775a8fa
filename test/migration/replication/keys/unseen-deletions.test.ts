import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { kvRecord } from '../../../../migration/consul/rules/kv-record.ts';
import { must } from '../../../../src/kernel/assert.ts';
import { until, type ReplicationFixture } from '../fixture.ts';
import { Mirrored } from '../mirrored.ts';

jest.setTimeout(60_000);

let all: Mirrored;
beforeEach(() => {
  all = new Mirrored();
});
afterEach(() => all.stop());

/** Neither the timeout of a watch, nor a scan, nor a comparison of everything helps. */
const limits = { waitMs: 500_000, scanBytesPerSecond: 1e-6 };
const keysOf = (count: number, keyOf: (n: number) => string, value = 'v'): Record<string, string> =>
  Object.fromEntries(Array.from({ length: count }, (_, n) => [keyOf(n), value]));

/** A key is relayed, found at Consul by its second reading, and deleted there, all between two probes of its leaf. */
async function comesAndGoes(fixture: ReplicationFixture, key: string): Promise<void> {
  const { source } = all;
  const { keys, list, getAll } = source;
  let open = (): void => undefined;
  const opened = new Promise<void>((resolve) => (open = resolve));
  let isRead = false;
  jest.spyOn(source, 'keys').mockImplementation((...asked) => opened.then(() => keys(...asked)));
  // A look whose probe has passed may still list the leaf.
  jest.spyOn(source, 'list').mockImplementation((...asked) => opened.then(() => list(...asked)));
  jest.spyOn(source, 'getAll').mockImplementation(async (names, options) => {
    const reads = await getAll(names, options);
    isRead ||= names.includes(key);
    return reads;
  });
  source.set(key, 'running');
  const { id, timeline } = must(fixture.phases.source);
  const records = [kvRecord(must(source.entries.get(key)))];
  fixture.run({ kind: 'mirror-apply', source: id, timeline, cursors: {}, records });
  try {
    await until(() => isRead);
    source.delete(key);
  } finally {
    open();
  }
}

const large = 'x'.repeat(4000);
test.each([
  [
    'between the branches of its leaf',
    keysOf(64, (n) => `app/${n % 2 ? 'db' : 'web'}/${n}`, large),
    'app/job',
  ],
  ['between the branches of a branch', keysOf(160, (n) => `${n % 2}/${n % 4}/${n}`, large), '0/job'],
  ['in an empty leaf', {}, 'job'],
])('a relayed key %s is deleted although no probe has ever listed it', async (_, keys, key) => {
  all.source.watchesMax = 0;
  const fixture = await all.mirrored(keys, { limits });
  await fixture.replication.compareNow('kv', '', { waitMs: 20_000 });
  await comesAndGoes(fixture, key);
  await fixture.replication.compareNow('kv', '', { waitMs: 20_000 });
  expect(fixture.keys(key)).toEqual({});
});

test.each([
  ['deleted', []],
  ['deleted and partly filled again', ['app/certs/eu/1']],
])('a folder that is %s above a watched leaf with a tombstone arrives without a scan', async (_, again) => {
  const { source } = all;
  for (const site of ['eu', 'us']) {
    for (let n = 0; n < 5; n++) source.set(`app/certs/${site}/${n}`, 'v');
    source.delete(`app/certs/${site}/0`);
  }
  const fixture = await all.mirrored({ 'app/other': 'v' }, { limits: { ...limits, leafNamesMax: 5 } });
  // The scan of a large store is this late.
  const { keys } = source;
  jest.spyOn(source, 'keys').mockImplementation(async (prefix, separator, options) => {
    const answer = await keys(prefix, separator, options);
    if (prefix === '') await until(() => options?.signal?.aborted === true);
    return answer;
  });
  source.set('app/other', 'w');
  await all.caughtUp(fixture);
  source.deleteTree('app/certs/');
  for (const key of again) source.set(key, 'new');
  await all.caughtUp(fixture);
  expect(Object.keys(fixture.keys('app/certs/'))).toEqual(again);
});

test('the breaker lets the rest through when most of a deleted tree is imported again, but not what an operator has refused', async () => {
  const { source } = all;
  const tree = keysOf(80, (n) => `app/${n}`);
  const fixture = await all.mirrored({ ...tree, other: 'v' });
  const isAsking = (): boolean => fixture.replication.progress('kv', '')?.breaker !== undefined;
  const importFirst = (count: number): void => {
    for (const key of Object.keys(tree).slice(0, count)) source.set(key, `one of ${count}`);
  };
  source.deleteTree('app/');
  await until(isAsking);
  importFirst(10);
  await until(() => fixture.replication.progress('kv', '')?.breaker?.startsWith('70 of') === true);
  importFirst(78);
  await all.caughtUp(fixture);
  expect(isAsking()).toBe(false);

  source.deleteTree('app/');
  await until(isAsking);
  fixture.replication.answerBreaker('', false);
  importFirst(76);
  await until(() => fixture.keys()['app/75'] === 'one of 76');
  await fixture.replication.compareNow('kv', '', { waitMs: 20_000 });
  expect(Object.keys(fixture.keys('app/'))).toHaveLength(78);
});

test.each(['certs/', 'prod/certs/', 'prod/app/certs/', 'prod/certs-'])(
  'the breaker keeps %s* when another tree is deleted and imported again',
  async (prefix) => {
    const { source } = all;
    const [lost, tree] = [keysOf(60, (n) => `${prefix}${n}`), keysOf(1500, (n) => `prod/app/web/${n}`)];
    const fixture = await all.mirrored({ ...lost, ...tree });
    const held = (): number =>
      Number.parseInt(fixture.replication.progress('kv', '')?.breaker?.replace(',', '') ?? '0', 10);
    const live = (below: string): number => Object.keys(fixture.keys(below)).length;
    source.deleteTree('');
    // A small leaf may pass before the breaker trips.
    await until(() => held() === live(''));
    const kept = live(prefix);
    expect(kept).toBeGreaterThan(50);
    for (const key of Object.keys(tree).slice(2)) source.set(key, 'again');
    await until(() => live('prod/app/web/') === 1498 && held() <= kept);
    expect([live(prefix), held()]).toEqual([kept, kept]);
  },
);
