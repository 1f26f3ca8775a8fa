import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { DiskWaits } from '../../src/runtime/disk-waits.ts';
import { nodeTimers } from '../../src/runtime/timers.ts';

let events: string[];
let idle: (() => void) | undefined;
let waits: DiskWaits;

beforeEach(() => {
  jest.useFakeTimers();
  events = [];
  waits = new DiskWaits({
    disk: {
      transact: () => false,
      isBusy: () => true,
      whenIdle: (call) => (idle = call),
      hurry: () => events.includes('blocked') || events.push('blocked'),
    },
    timers: nodeTimers,
    monoMs: () => performance.now(),
    onLate: () => events.push('late'),
    onWaiting: () => undefined,
    onStalled: () => events.push('stalled'),
    onSlow: (ms) => events.push(`slow ${ms}`),
    onError: () => events.push('error'),
  });
});
afterEach(() => void jest.useRealTimers());

test.each([
  [10, ['idle']],
  [50, ['late', 'idle']],
  [500, ['late', 'slow 500', 'idle']],
  [11_000, ['late', 'stalled', 'blocked', 'slow 11000', 'idle']],
])('a wait of %d ms leads to %j', (ms, expected) => {
  waits.whenIdle(() => events.push('idle'));
  jest.advanceTimersByTime(ms);
  expect(waits.isLate).toBe(expected.includes('late'));
  idle?.();
  jest.runAllTimers();
  expect([events, waits.isLate]).toEqual([expected, false]);
});

test('a process that stood still during a flush does not blame its disk', () => {
  waits.whenIdle(() => events.push('idle'));
  jest.spyOn(performance, 'now').mockReturnValue(performance.now() + 3000);
  jest.advanceTimersToNextTimer();
  idle?.();
  expect(events).toEqual(['late', 'idle']);
});

test.each([
  [4, false],
  [12, true],
])('with a busy event loop, a wait of %d turns of 90 ms is blamed on the disk: %s', (turns, isBlamed) => {
  waits.whenIdle(() => events.push('idle'));
  const startMs = performance.now();
  const now = jest.spyOn(performance, 'now');
  for (let turn = 1; turn <= turns; turn++) {
    now.mockReturnValue(startMs + 90 * turn);
    jest.advanceTimersToNextTimer();
  }
  idle?.();
  expect(events.some((event) => event.startsWith('slow'))).toBe(isBlamed);
});
