import { expect, test } from '@jest/globals';
import { backoffMs } from '../../src/kernel/backoff.ts';

const limits = { firstMs: 100, ceilingMs: 1000 };

test('the backoff doubles up to its ceiling, and stays there', () => {
  expect([0, 1, 2, 9, 5000].map((attempt) => backoffMs(attempt, limits))).toEqual([
    100, 200, 400, 1000, 1000,
  ]);
});

test('chance decides the upper half of a wait', () => {
  expect([0, 0.5, 0.999].map((chance) => backoffMs(2, limits, chance))).toEqual([200, 300, 400]);
});
