import { describe, expect, jest, test } from '@jest/globals';
import type { ReplicationDeps } from '../../../../migration/replication/deps.ts';
import { Watches } from '../../../../migration/replication/follow/watches.ts';
import { defaultReplicationLimits } from '../../../../migration/replication/limits.ts';

/** Lets three watches fail at each of these ages, five seconds apart. */
function afterFailuresAt(...agesMs: readonly number[]): { watchesMax: number; warnings: number } {
  let nowMs = 0;
  const warn = jest.fn();
  const watches = new Watches({
    gateway: { clock: { monoMs: () => (nowMs += 5000) }, log: { warn } },
    limits: defaultReplicationLimits,
    reader: { watchesMax: Infinity },
  } as unknown as ReplicationDeps);
  for (const ageMs of agesMs) for (let i = 0; i < 3; i++) watches.failedAfter(ageMs);
  return { watchesMax: watches.max, warnings: warn.mock.calls.length };
}

describe('watches that fail at the same age', () => {
  test('show the time limit of a proxy, which is logged and allows fewer watches', () => {
    const { watchesMax, warnings } = afterFailuresAt(60_000);
    expect(watchesMax).toBeLessThan(afterFailuresAt().watchesMax);
    expect(warnings).toBe(1);
  });

  test('show no time limit if the gateway was frozen for an hour', () => {
    expect(afterFailuresAt(3_600_000)).toEqual(afterFailuresAt());
    expect(afterFailuresAt(60_000, 3_600_000)).toEqual(afterFailuresAt(60_000));
  });
});
