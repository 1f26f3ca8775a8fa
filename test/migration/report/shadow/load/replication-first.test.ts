import { expect, test } from '@jest/globals';
import { replicationFirst } from '../../../../../migration/report/shadow/load/replication-first.ts';

test.each([
  ['does not wait for a short lag', 'core', 1000, Infinity, 0],
  ['does not wait for a lag that it does not cause', 'link', 9000, Infinity, 0],
  ['waits until replication has caught up on a full core', 'core', 2000, 700, 700],
  ['loses two minutes in all if replication never catches up', 'core', 9000, Infinity, 120_000],
] as const)('a whole comparison %s', async (_, lagCause, lagMs, caughtUpMs, expectedMs) => {
  let sleptMs = 0;
  const beforeRequest = replicationFirst({
    clock: { sleep: (ms) => Promise.resolve(void (sleptMs += ms)) },
    lags: () => [{ lagMs: 0 }, { lagMs: sleptMs < caughtUpMs ? lagMs : 0, lagCause }],
    lagMsMax: 5000,
    signal: new AbortController().signal,
  });
  await Promise.all([beforeRequest(), beforeRequest()]);
  await beforeRequest();
  expect(sleptMs).toBe(expectedMs);
});
