import { afterAll, expect, test } from '@jest/globals';
import { LargeDay } from '../../../bench/large/day.ts';
import { must } from '../../../src/kernel/assert.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { shortQueries } from '../../support/patience.ts';

describeRealConsul('the day of `npm run bench -- large`, at a small scale', () => {
  const day = new LargeDay({
    scale: 0.1,
    rate: 3,
    windowMs: 3000,
    gateways: {},
    consulConfig: shortQueries,
    say: () => undefined,
  });
  afterAll(() => day.close(), 120_000);

  test('loses no write and no lock, and costs Consul only what changes', async () => {
    await day.replicate();
    await day.finish();
    await day.operate();
    const { harm, usage, reverseWrites } = day.figures;
    expect(harm).toEqual([]);
    expect(reverseWrites).toBe(30);
    // Three table indexes twice a second, and the timeouts of watches. A slow machine only sends fewer.
    const idle = must(usage.idle);
    expect(idle.requests).toBeLessThan(100 + 30 * idle.seconds);
  }, 1_800_000);
});
