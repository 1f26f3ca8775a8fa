import { expect, test } from '@jest/globals';
import { countLeading } from '../../src/kernel/binary-search.ts';

test('the leading items are counted, for every length and boundary up to 20', () => {
  for (let length = 0; length <= 20; length++) {
    const items = Array.from({ length }, (_, at) => at);
    const counts = [...items, length].map((boundary) => countLeading(items, (item) => item < boundary));
    expect(counts).toEqual([...items, length]);
  }
});
