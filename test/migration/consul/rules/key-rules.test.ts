import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { isPathSafe, keyOddities } from '../../../../migration/consul/rules/key-rules.ts';
import { UrlNames } from '../../../../migration/consul/read/url-names.ts';

describe('keys', () => {
  test.each([
    ['plain/key-1', []],
    ['über/x', ['refused-by-1.21.5']],
    ['a//b', ['double-slash']],
    ['/a', ['leading-slash']],
    ['a/../b', ['dot-segment']],
    ['a\tb', ['non-printable', 'refused-by-1.21.5']],
    ['a ', ['outer-space', 'refused-by-1.21.5']],
    ['a\uFFFDb', ['not-utf8', 'refused-by-1.21.5']],
  ] as const)('%j is odd because of %j', (key, oddities) => {
    expect(keyOddities(key)).toEqual(oddities);
  });

  test('a path-safe key survives the cleaning of a URL path', async () => {
    await fc.assert(
      fc.property(
        fc.string({ unit: fc.constantFrom('a', '.', '/', '%', ' '), minLength: 1, maxLength: 8 }),
        (key) => {
          fc.pre(isPathSafe(key));
          const path = key.split('/').map(encodeURIComponent).join('/');
          const cleaned = new URL(`http://h/v1/kv/${path}`).pathname.slice('/v1/kv/'.length);
          expect(decodeURIComponent(cleaned)).toBe(key);
          expect(key).not.toMatch(/\/\/|^\//);
        },
      ),
    );
    const names = new UrlNames();
    expect(names.longestPrefix('a/b//c')).toBe('a/b/');
    expect(names.longestPrefix('/x')).toBe('');
  });
});
