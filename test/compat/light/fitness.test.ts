import { expect, test } from '@jest/globals';
import { Fitness } from '../../../compat/light/fitness.ts';

test.each([
  ['stay while probes succeed 4 s late', 4000, false, false],
  ['leave if a slow disk makes them that late', 4000, true, true],
  ['leave if probes never succeed', Infinity, false, true],
])('hosts %s', async (_, lateMs, hasSlowDisk, isHindered) => {
  let nowMs = 0;
  const due = new Map<number, (isGood: boolean) => void>();
  const fitness = new Fitness({
    probe: () => new Promise((resolve) => due.set(nowMs + lateMs, resolve)),
    obstacle: () => undefined,
    hasSlowDisk: () => hasSlowDisk,
    hasFullCore: () => false,
    ports: { monoMs: () => nowMs },
  });
  for (; nowMs < 10_000; nowMs += 500) {
    fitness.tick(true);
    due.get(nowMs)?.(true);
    await Promise.resolve();
  }
  expect(fitness.hindrance !== undefined).toBe(isHindered);
});
