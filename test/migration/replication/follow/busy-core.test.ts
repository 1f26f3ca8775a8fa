import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { until, type ReplicationFixture } from '../fixture.ts';
import { Mirrored } from '../mirrored.ts';

jest.setTimeout(60_000);

const hourMs = 3_600_000;
let all: Mirrored;
let fixture: ReplicationFixture;

// A leaf that yields rests for an hour, so no test depends on the speed of the machine.
beforeEach(async () => {
  // Some changes are read at once by chance, and this leaves none.
  jest.spyOn(Math, 'random').mockReturnValue(0.5);
  all = new Mirrored();
  const limits = { ownRestMs: hourMs, scrubBytesPerSecond: 1, sourceLatencyMsMax: hourMs };
  fixture = await all.mirrored({ a: '0', b: '0', c: '0', d: '0' }, { limits });
  await someTicks();
  // What the start has changed is no longer recent.
  fixture.skippedMs = 10_000;
});
afterEach(async () => {
  await all.stop();
  jest.restoreAllMocks();
});

/** Each of them is a chance for a leaf to be read. */
function someTicks(): Promise<void> {
  const { gets } = all.source;
  return until(() => all.source.gets > gets + 20);
}

async function copied(value: string): Promise<void> {
  all.source.set('a', value);
  await all.caughtUp(fixture);
}

test('with a free core, every direct change of a busy leaf is read at once', async () => {
  for (const value of ['1', '2', '3', '4']) await copied(value);
  expect(fixture.keys('a')).toEqual({ a: '4' });
});

test('with a busy core, a leaf that keeps changing rests and ages, and a pass does not wait for it', async () => {
  fixture.isCoreBusy = true;
  await copied('1');
  all.source.set('a', '2');
  await someTicks();
  fixture.skippedMs += 60_000;
  await someTicks();
  expect(fixture.keys('a')).toEqual({ a: '1' });
  expect(fixture.replication.progress('kv', '')?.lagMs).toBeGreaterThanOrEqual(60_000);
  await fixture.replication.compareNow('kv', '', { waitMs: 30_000 });
  expect(fixture.keys('a')).toEqual({ a: '2' });
});

test('with a busy core, rare changes are read at once', async () => {
  fixture.isCoreBusy = true;
  for (const value of ['1', '2', '3', '4']) {
    await copied(value);
    await someTicks();
    fixture.skippedMs += 10_000;
  }
  expect(fixture.keys('a')).toEqual({ a: '4' });
});

test('with a busy core, the deletions of a queue are read at once, and do not add up for the breaker', async () => {
  fixture.isCoreBusy = true;
  for (const key of ['b', 'c', 'd']) {
    all.source.delete(key);
    await all.caughtUp(fixture);
  }
  expect(fixture.keys()).toEqual({ a: '0' });
});
