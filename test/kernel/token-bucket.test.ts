import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { TokenBucket } from '../../src/kernel/token-bucket.ts';

describe('a token bucket', () => {
  test('never lets more pass than its burst and its rate', async () => {
    await fc.assert(
      fc.property(fc.array(fc.tuple(fc.nat(50), fc.integer({ min: 1, max: 2000 }))), (asked) => {
        const bucket = new TokenBucket(10_000, 2000, 0);
        let nowMs = 0;
        let passed = 0;
        for (const [waitMs, bytes] of asked) {
          nowMs += waitMs;
          if (bucket.tryTake(bytes, nowMs)) passed += bytes;
        }
        expect(passed).toBeLessThanOrEqual(2000 + nowMs * 10 + 1e-6);
      }),
    );
  });

  test('tells each reservation how long it must wait, and earns the debt back', () => {
    const bucket = new TokenBucket(100, 1, 0);
    expect([0, 0, 0, 15, 1000].map((nowMs) => bucket.reserve(nowMs))).toEqual([0, 10, 20, 15, 0]);
  });

  test('lets a message larger than its burst pass once it is full, and tells when', () => {
    const bucket = new TokenBucket(1000, 500, 0);
    expect(bucket.tryTake(2000, 0)).toBe(true);
    expect(bucket.tryTake(1, 100)).toBe(false);
    expect(bucket.tryTake(1, bucket.readyMs(1))).toBe(true);
  });
});
