import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { bytesEqual, compareBytes, decode, encode } from '../../src/kernel/codec.ts';
import { freshIndex, suffixCount, nextStamp } from '../../src/kernel/stamp.ts';
import { compareUtf8, prefixEnd } from '../../src/kernel/utf8-order.ts';

const text = fc.oneof(
  fc.string({ unit: 'binary', maxLength: 6 }),
  // Characters around which the orders of UTF-16 and UTF-8 differ; few, so that strings share prefixes.
  fc
    .array(
      fc.constantFrom(
        '',
        '\u0000',
        'a',
        '\u007f',
        '\u0080',
        '\u07ff',
        '\ud7ff',
        '\ue000',
        '\uffff',
        '\u{10000}',
        '\u{10ffff}',
      ),
      { maxLength: 4 },
    )
    .map((parts) => parts.join('')),
);

function utf8(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b));
}

describe('UTF-8 order', () => {
  test('compareUtf8 has the same sign as a comparison of the bytes', async () => {
    await fc.assert(
      fc.property(text, text, (a, b) => expect(Math.sign(compareUtf8(a, b))).toBe(utf8(a, b))),
      { numRuns: 2000 },
    );
  });

  test('a string starts with a prefix exactly when it lies between the prefix and its end', async () => {
    await fc.assert(
      fc.property(text, text, text, (prefix, other, tail) => {
        const end = prefixEnd(prefix);
        for (const s of [other, prefix + tail, prefix, tail + prefix]) {
          const within = utf8(prefix, s) <= 0 && (end === undefined || utf8(s, end) < 0);
          expect(within).toBe(s.startsWith(prefix));
        }
      }),
      { numRuns: 2000 },
    );
  });

  test('a prefix has no end only when no string can be above it', () => {
    expect(prefixEnd('')).toBeUndefined();
    expect(prefixEnd('\u{10ffff}\u{10ffff}')).toBeUndefined();
    expect(prefixEnd('a\u{10ffff}')).toBe('b');
    expect(prefixEnd('\ud7ff')).toBe('\ue000');
    expect(prefixEnd('\uffff')).toBe('\u{10000}');
  });
});

describe('stamps and indexes', () => {
  const clock = fc.array(fc.integer({ min: 0, max: 2 ** 52 }), { minLength: 1, maxLength: 30 });

  test('stamps and indexes always rise, even when the clock falls, and are not behind the clock', async () => {
    await fc.assert(
      fc.property(clock, (readings) => {
        let highest = 0;
        for (const nowUs of readings) {
          const stamp = nextStamp(highest, nowUs);
          expect(stamp).toBeGreaterThan(highest);
          expect(stamp).toBeGreaterThanOrEqual(nowUs);
          expect(Number.isSafeInteger(stamp)).toBe(true);
          highest = stamp;
        }
      }),
    );
  });

  test('a fresh index is above all shown before, and equals no stamp and no index of another index suffix', async () => {
    await fc.assert(
      fc.property(fc.nat(), fc.nat(), fc.nat(suffixCount - 1), (highest, nowUs, indexSuffix) => {
        const index = freshIndex(highest, nowUs, indexSuffix);
        expect(index).toBeGreaterThan(highest);
        expect([index % (2 * suffixCount), nextStamp(highest, nowUs) % 2]).toEqual([2 * indexSuffix + 1, 0]);
      }),
    );
  });
});

describe('the codec', () => {
  test('decodes equal values: 64-bit integers, large numbers, bytes, any text', async () => {
    const value = fc.letrec((tie) => ({
      node: fc.oneof(
        { maxDepth: 3 },
        fc.bigInt({ min: 2n ** 63n, max: 2n ** 64n - 1n }),
        fc.integer({ min: Number.MIN_SAFE_INTEGER, max: Number.MAX_SAFE_INTEGER }),
        // A negative zero becomes zero, which makes no difference to any stored value.
        fc.double({ noNaN: true }).map((number) => (number === 0 ? 0 : number)),
        fc.string({ unit: 'binary' }),
        fc.uint8Array(),
        fc.boolean(),
        fc.constant(null),
        fc.array(tie('node'), { maxLength: 4 }),
        fc.dictionary(
          fc.string({ unit: 'binary' }).filter((name) => name !== '__proto__'),
          tie('node'),
          {
            maxKeys: 4,
            noNullPrototype: true,
          },
        ),
      ),
    })).node;
    await fc.assert(fc.property(value, (one) => expect(decode(encode(one))).toEqual(one)));
  });

  test.each(['constructor', 'prototype', 'toString'])(
    'decodes the map key %s, which is a valid name in Meta',
    (key) => {
      expect(Object.entries(decode(encode({ [key]: 'v' })) as object)).toEqual([[key, 'v']]);
    },
  );

  test('encodes equal objects to equal bytes, in whatever order their fields were set', async () => {
    await fc.assert(
      fc.property(fc.dictionary(fc.string(), fc.nat(), { noNullPrototype: true }), (object) => {
        const reversed = Object.fromEntries(Object.entries(object).toReversed());
        expect(bytesEqual(encode(object), encode(reversed))).toBe(true);
      }),
    );
  });

  test('compares bytes as memcmp does, and a prefix as less than the whole', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 4 }), fc.uint8Array({ maxLength: 4 }), (a, b) => {
        expect(Math.sign(compareBytes(a, b))).toBe(Buffer.compare(a, b));
        expect(bytesEqual(a, b)).toBe(Buffer.compare(a, b) === 0);
      }),
    );
  });
});
