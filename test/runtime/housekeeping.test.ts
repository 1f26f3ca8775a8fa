import { expect, jest, test } from '@jest/globals';
import type { DriveLoop } from '../../src/runtime/drive-loop.ts';
import { startHousekeeping } from '../../src/runtime/housekeeping.ts';
import type { CollectTombstones } from '../../src/state/collect-tombstones.ts';

test('a deletion is remembered for the whole time, whatever the wall clock says', () => {
  jest.useFakeTimers({ now: 1_700_000_000_000 });
  const commands: CollectTombstones[] = [];
  const loop = { propose: (command: CollectTombstones) => commands.push(command) } as unknown as DriveLoop;
  let [nowMs, index] = [0, 100];
  const stop = startHousekeeping({
    loop,
    monoMs: () => nowMs,
    highestIndex: () => index,
    tombstoneMs: 15 * 60_000,
    intervalMs: 60_000,
  });
  const minutes = (count: number): void => {
    for (let i = 0; i < count; i++) {
      nowMs += 60_000;
      jest.advanceTimersByTime(60_000);
    }
  };
  try {
    minutes(1);
    // A deletion, and a step of the clock, by which later indexes are an hour ahead.
    index = 101;
    jest.setSystemTime(1_700_003_600_000);
    minutes(14);
    expect(commands.at(-1)?.belowIndex).toBe(101);
    minutes(1);
    expect(commands.at(-1)?.belowIndex).toBe(101);
    minutes(1);
    expect(commands.at(-1)?.belowIndex).toBe(102);
  } finally {
    stop();
    jest.useRealTimers();
  }
});
