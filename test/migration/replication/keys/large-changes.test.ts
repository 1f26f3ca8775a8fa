import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { kvAbsence } from '../../../../migration/consul/rules/kv-record.ts';
import { until, type ReplicationFixture } from '../fixture.ts';
import { Mirrored } from '../mirrored.ts';

jest.setTimeout(60_000);

const keys = Array.from({ length: 200 }, (_, nth) => `app/${nth}`);
let all: Mirrored;
let fixture: ReplicationFixture;

beforeEach(async () => {
  all = new Mirrored();
  fixture = await all.mirrored(Object.fromEntries(['other', ...keys].map((key) => [key, 'x'])));
});
afterEach(() => all.stop());

const isAsking = (): boolean => fixture.replication.progress('kv', '')?.breaker !== undefined;

async function relayAndGoOn(): Promise<void> {
  const records = keys.map((key) => kvAbsence(key, all.source.index));
  fixture.run({
    kind: 'mirror-apply',
    source: fixture.phases.source?.id ?? '',
    timeline: 0,
    cursors: {},
    records,
  });
  all.source.set('app/new', 'x');
  await all.caughtUp(fixture);
}

async function deleteThroughThisGateway(): Promise<void> {
  const isOpen = jest.spyOn(fixture, 'isOpen').mockReturnValue(true);
  all.source.deleteTree('app/');
  await until(() => isOpen.mock.calls.length > 2);
}

test('the breaker withdraws its question once another gateway has relayed the deletion', async () => {
  all.source.deleteTree('app/');
  await until(isAsking);
  await relayAndGoOn();
  expect(isAsking()).toBe(false);
});

test('the breaker asks nobody about a tree that this gateway is deleting', async () => {
  await deleteThroughThisGateway();
  await relayAndGoOn();
  expect(fixture.marks.filter((mark) => mark.startsWith('mass-delete'))).toEqual([]);
});

test('where all leaves change at once, only a few are compared at a time', async () => {
  await all.stop();
  all = new Mirrored();
  all.source.watchesMax = 1000;
  const limits = { leafNamesMax: 2 };
  fixture = await all.mirrored(Object.fromEntries(keys.map((key) => [key, 'x'])), { limits });
  const list = all.source.list.bind(all.source);
  const changed = new Set<string>();
  let [underWay, most] = [0, 0];
  jest.spyOn(all.source, 'list').mockImplementation(async (prefix, options) => {
    // A leaf that has changed is listed again and again for a while.
    if (options?.waiting === undefined && !changed.has(prefix)) {
      most = Math.max(most, ++underWay);
      await sleep(50);
      underWay -= 1;
    }
    changed.add(prefix);
    return list(prefix, options);
  });
  for (const key of keys) all.source.set(key, 'y');
  await all.caughtUp(fixture);
  expect(changed.size).toBeGreaterThan(100);
  expect(most).toBeLessThanOrEqual(16);
});
