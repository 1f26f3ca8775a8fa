import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import {
  addHistogram,
  addValue,
  emptyHistogram,
  quantile,
  relativeError,
} from '../../../../migration/report/evidence/histogram.ts';

const values = fc.array(fc.double({ min: 0, max: 1e8, noNaN: true }), { minLength: 1, maxLength: 200 });

function of(list: readonly number[]): ReturnType<typeof emptyHistogram> {
  const histogram = emptyHistogram();
  for (const value of list) addValue(histogram, value);
  return histogram;
}

describe('a histogram', () => {
  test('is never more than 2 % off, at any quantile', async () => {
    await fc.assert(
      fc.property(values, fc.double({ min: 0, max: 1, noNaN: true }), (list, q) => {
        const sorted = list.toSorted((a, b) => a - b);
        const exact = sorted[Math.max(1, Math.ceil(q * sorted.length)) - 1] ?? 0;
        const found = quantile(of(list), q) ?? -1;
        expect(Math.abs(found - exact)).toBeLessThanOrEqual(exact * relativeError * 1.000_001 + 1e-3);
      }),
    );
  });

  test('can be added to others in any order, and is then the histogram of all values', async () => {
    await fc.assert(
      fc.property(values, values, (a, b) => {
        const [ab, ba] = [of(a), of(b)];
        addHistogram(ab, of(b));
        addHistogram(ba, of(a));
        expect(ab.buckets).toEqual(of([...a, ...b]).buckets);
        expect({ ...ab, sum: 0 }).toEqual({ ...ba, sum: 0 });
        expect(ab.count).toBe(a.length + b.length);
      }),
    );
  });

  test('without values has no quantiles', () => {
    expect(quantile(emptyHistogram(), 0.5)).toBeUndefined();
  });
});
