import { expect, test } from '@jest/globals';
import { LagSamples } from '../../../../migration/operators/report/lag-samples.ts';

test('the lag at the end of a new copy does not count against the next ten minutes, and a later one does', () => {
  const [lags, rule] = [new LagSamples(5000), { of: 'kv', prefix: '' } as const];
  const p99At = (atMs: number, lagMs: number): number | undefined => {
    lags.add(rule, { atMs, lagMs });
    return lags.lagOf(rule, 0, { atMs, lagMs })?.p99Ms;
  };
  lags.copying(rule);
  expect([p99At(1000, 50_000), p99At(2000, 400), p99At(3000, 9000)]).toEqual([50_000, 400, 9000]);
});
