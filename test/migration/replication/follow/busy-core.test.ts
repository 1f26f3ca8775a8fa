import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { until, type ReplicationFixture } from '../fixture.ts';
import { Mirrored } from '../mirrored.ts';

jest.setTimeout(60_000);

const hourMs = 3_600_000;
let all: Mirrored;
let fixture: ReplicationFixture;

// A part that yields rests for an hour, so no test depends on the speed of the machine.
beforeEach(async () => {
  all = new Mirrored();
  fixture = await all.mirrored({ a: '0' }, { limits: { ownRestMs: hourMs, scrubBytesPerSecond: 0.001 } });
  await someTicks();
  // What the start has changed is no longer recent.
  fixture.skippedMs = 10_000;
});
afterEach(() => all.stop());

async function copied(value: string): Promise<void> {
  all.source.set('a', value);
  await all.caughtUp(fixture);
}

/** Each of them is a chance for a part to be read. */
function someTicks(): Promise<void> {
  const { gets } = all.source;
  return until(() => all.source.gets > gets + 20);
}

test('with a free core, every change of a busy leaf is read at once', async () => {
  for (const value of ['1', '2', '3', '4']) await copied(value);
  expect(fixture.keys()).toEqual({ a: '4' });
});

test('with a busy core, a leaf that keeps changing rests and ages, and a pass does not wait for it', async () => {
  fixture.isCoreBusy = true;
  for (const value of ['1', '2']) await copied(value);
  await someTicks();
  all.source.set('a', '3');
  fixture.skippedMs += 60_000;
  await someTicks();
  expect(fixture.keys()).toEqual({ a: '2' });
  expect(fixture.replication.progress('kv', '')?.lagMs).toBeGreaterThanOrEqual(60_000);
  await fixture.replication.compareNow('kv', '', { waitMs: 30_000 });
  expect(fixture.keys()).toEqual({ a: '3' });
});

test('with a busy core, rare changes are read at once', async () => {
  fixture.isCoreBusy = true;
  for (const value of ['1', '2', '3', '4']) {
    fixture.skippedMs += 10_000;
    await copied(value);
    await someTicks();
  }
  expect(fixture.keys()).toEqual({ a: '4' });
});
