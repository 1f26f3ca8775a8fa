import { expect, test } from '@jest/globals';
import { seededChance } from '../../../../../migration/report/evidence/statistics.ts';
import { ReadSampler } from '../../../../../migration/report/shadow/load/read-sampler.ts';

test.each([
  [9, undefined, 1800],
  [100, undefined, 1300],
  [2000, undefined, 1300],
  [100, 30, 6000],
  [9, 50, 900],
])(
  'of %i reads a second with percent %s, about %i are drawn in 200 s, and stand for all',
  (perSecond, percent, expected) => {
    let [nowMs, drawn, weights] = [0, 0, 0];
    const sampler = new ReadSampler(() => nowMs, seededChance(1));
    for (; nowMs < 200_000; nowMs += 1000 / perSecond) {
      if (!sampler.draws(percent ?? 100, percent !== undefined)) continue;
      drawn += 1;
      weights += sampler.takeWeight();
    }
    expect(Math.abs(drawn / expected - 1)).toBeLessThan(0.1);
    expect(Math.abs(weights / (200 * perSecond) - 1)).toBeLessThan(0.1);
  },
);
