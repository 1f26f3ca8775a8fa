import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { sortedUnique } from '../../../../src/kernel/utf8-order.ts';
import { isDone, normalisePrefixes, splitLeaves } from '../../../../migration/consul/rules/leaves.ts';

const name = fc.string({
  unit: fc.constantFrom('a', 'b', '/', '-', 'é', '\u{1F600}', '\uFF00'),
  maxLength: 6,
});

describe('leaves', () => {
  test('cover every name exactly once, in order, within the limit', async () => {
    await fc.assert(
      fc.property(fc.array(name, { maxLength: 60 }), fc.integer({ min: 1, max: 8 }), (given, most) => {
        const names = sortedUnique(given);
        const leaves = [...splitLeaves('', names, () => most)];
        expect(leaves.flatMap((leaf) => leaf.names)).toEqual(names);
        for (const leaf of leaves) {
          expect(leaf.names.length).toBeLessThanOrEqual(most);
          const covered = names.filter((each) =>
            leaf.tree ? each.startsWith(leaf.prefix) : each === leaf.prefix,
          );
          expect(covered).toEqual(leaf.names);
        }
      }),
    );
  });

  test('a run that ended with a leaf has done its keys, and all before them', () => {
    expect(isDone({ prefix: 'b/', tree: true }, 'b/x')).toBe(true);
    expect(isDone({ prefix: 'b/', tree: true }, 'a')).toBe(true);
    expect(isDone({ prefix: 'b/', tree: true }, 'b0')).toBe(false);
    expect(isDone({ prefix: 'b/', tree: false }, 'b/x')).toBe(false);
    expect(isDone(null, '')).toBe(false);
  });

  test('prefixes that another one contains are dropped', () => {
    expect(normalisePrefixes(['b/', 'a/', 'a/x/', 'b/'])).toEqual(['a/', 'b/']);
  });
});
