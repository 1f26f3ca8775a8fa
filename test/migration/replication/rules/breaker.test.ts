import { describe, expect, test } from '@jest/globals';
import { tripsBreaker, weighDeletes } from '../../../../migration/replication/rules/breaker.ts';

describe('the mass-delete breaker', () => {
  test('lets 50 deletes or 5 % through, and no more', () => {
    expect(tripsBreaker(50, 60)).toBe(false);
    expect(tripsBreaker(51, 60)).toBe(true);
    expect(tripsBreaker(500, 10_000)).toBe(false);
    expect(tripsBreaker(501, 10_000)).toBe(true);
  });

  test('trips also for a source that lost everything, leaf by leaf', () => {
    let tally = { live: 0, deleted: 0 };
    let tripped = 0;
    for (let leaf = 0; leaf < 10; leaf += 1) {
      const weighed = weighDeletes(tally, { deletes: 40, live: 40 });
      tripped += weighed.trips ? 1 : 0;
      tally = weighed.trips ? weighed.withheld : weighed.allowed;
    }
    expect(tripped).toBe(9);
  });
});
