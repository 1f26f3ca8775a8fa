import { setImmediate } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { PartFollower } from '../../../../migration/replication/follow/part-follower.ts';
import { PartSet } from '../../../../migration/replication/follow/part-set.ts';
import type { Part } from '../../../../migration/replication/follow/part.ts';

test('the initial copy reads parts no faster than their watches start', async () => {
  const deps = {
    gateway: { clock: { monoMs: () => 60_000, sleep: () => Promise.resolve() }, random: () => 0 },
    limits: { waitMs: 25_000, doubtMs: 2000, pollBytesPerSecond: 1 },
    reader: { watchesMax: Infinity },
    paused: () => undefined,
  } as unknown as ConstructorParameters<typeof PartFollower>[0];
  const parts = new PartSet(deps, new PartFollower(deps, () => Promise.resolve(1)), ['keys']);
  /** The watches that wait for the request budget. */
  const unsent: (() => void)[] = [];
  const look: Part['look'] = ({ waiting }) =>
    waiting?.watch === undefined
      ? Promise.resolve({ isChanged: true, isCertain: true, bytes: 0, restMs: 0 })
      : new Promise(() => void unsent.push(() => waiting.watch?.onSend()));
  for (let n = 0; n < 300; n++)
    parts.add({
      role: 'data',
      table: 'keys',
      waitIndex: 1,
      probeBytes: 0,
      bytes: 0,
      look,
      forget: () => undefined,
    });
  for (let started = 0; started < 300; started++) {
    await setImmediate();
    expect(parts.counts.read - started).toBeLessThan(30);
    unsent.shift()?.();
  }
  expect(parts.isCopied).toBe(true);
});
