import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { until, type ReplicationFixture } from '../fixture.ts';
import { Mirrored } from '../mirrored.ts';

jest.setTimeout(60_000);

let all: Mirrored;

beforeEach(() => {
  all = new Mirrored();
  all.source.watchesMax = 10_000;
});
afterEach(() => all.stop());

const folder = (count: number, name: (nth: number) => string): Record<string, string> =>
  Object.fromEntries(Array.from({ length: count }, (_, nth) => [name(nth), 'v']));

/** About 70 KB in a list, which is too little to be divided while it is quiet. */
const jobs = folder(700, (nth) => `jobs/${100 + nth}`);

const mirrored = (keys: Record<string, string>): Promise<ReplicationFixture> =>
  all.mirrored(keys, { limits: { waitMs: 3_600_000, scrubBytesPerSecond: 1 } });

/** Makes each change when the one before has arrived. Returns how many entries were listed for each. */
async function entriesRead(fixture: ReplicationFixture, keys: readonly string[]): Promise<number[]> {
  const counts: number[] = [];
  for (const [nth, key] of keys.entries()) {
    let count = 0;
    all.source.beforeList = (prefix) => (count += all.source.under(prefix).length);
    all.source.set(key, `change ${nth}`);
    await until(() => fixture.keys(key)[key] === `change ${nth}`);
    counts.push(count);
  }
  return counts;
}

const sum = (counts: readonly number[]): number => counts.reduce((total, count) => total + count, 0);

test.each([
  ['new keys', (nth: number): string => `jobs/${800 + nth}`],
  ['new values of one key', (): string => 'jobs/345'],
])('a folder that keeps getting %s is not read whole for each of them', async (_, keyOf) => {
  const fixture = await mirrored(jobs);
  const counts = await entriesRead(
    fixture,
    Array.from({ length: 60 }, (__, nth) => keyOf(nth)),
  );
  expect(sum(counts) / counts.length).toBeLessThan(200);
  await all.caughtUp(fixture);
});

test('a folder that was divided for its changes still shows deletions, and keys between its leaves', async () => {
  const fixture = await mirrored(jobs);
  await entriesRead(fixture, ['jobs/100', 'jobs/101', 'jobs/102', 'jobs/103']);
  expect(fixture.replication.status()).toMatchObject({ rules: [{ leaves: 7 }] });
  for (const key of ['jobs/', 'jobs/0', 'jobs/3', 'jobs/x', 'other']) all.source.set(key, 'new');
  all.source.deleteTree('jobs/45');
  await all.caughtUp(fixture);
});

test('a single change does not divide a folder', async () => {
  const fixture = await mirrored(jobs);
  await entriesRead(fixture, ['jobs/100']);
  expect(fixture.replication.status()).toMatchObject({ rules: [{ leaves: 1 }] });
});

test('where scans are rare, a folder that keeps changing stays whole, so that its new keys need no scan', async () => {
  const longNames = folder(1000, (nth) => `archive/${1000 + nth}/${'x'.repeat(450)}`);
  const fixture = await mirrored({ ...longNames, ...jobs });
  const counts = await entriesRead(fixture, ['jobs/100', 'jobs/101', 'jobs/102', 'jobs/103', 'jobs/x']);
  expect(counts.at(-1)).toBeGreaterThanOrEqual(701);
});
