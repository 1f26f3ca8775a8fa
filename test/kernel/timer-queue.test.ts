import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { TimerQueue } from '../../src/kernel/timer-queue.ts';

describe('a timer queue', () => {
  test('gives items back in the order of their times', async () => {
    await fc.assert(
      fc.property(fc.array(fc.nat(1000)), (times) => {
        const queue = new TimerQueue<number>();
        for (const time of times) queue.push(time, time);
        const out: number[] = [];
        for (let item = queue.popDue(2000); item !== undefined; item = queue.popDue(2000)) out.push(item);
        expect(out).toEqual(times.toSorted((a, b) => a - b));
      }),
    );
  });

  test('is not due for stale items at its front', () => {
    const queue = new TimerQueue<string>();
    for (const [atMs, item] of [
      [1, 'stale'],
      [2, 'stale'],
      [3, 'fresh'],
      [4, 'stale'],
    ] as const)
      queue.push(atMs, item);
    queue.dropStale((item) => item === 'stale');
    expect(queue.nextMs).toBe(3);
    expect([queue.popDue(4), queue.popDue(4), queue.popDue(4)]).toEqual(['fresh', 'stale', undefined]);
  });

  test('keeps an item until its time', () => {
    const queue = new TimerQueue<string>();
    queue.push(10, 'ten');
    expect(queue.popDue(9)).toBeUndefined();
    expect(queue.nextMs).toBe(10);
    expect(queue.popDue(10)).toBe('ten');
    expect(queue.nextMs).toBe(Number.POSITIVE_INFINITY);
  });
});
