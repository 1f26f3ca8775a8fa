import { expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { addRange, missingRanges, noSeqs, unionRanges, type SeqRanges } from '../../src/crdt/seq-ranges.ts';

const rangesOf = (seqs: readonly number[]): SeqRanges =>
  seqs.reduce((ranges, seq) => addRange(ranges, { from: seq, to: seq }), noSeqs);

const someSeqs = fc.array(fc.integer({ min: 1, max: 30 }), { maxLength: 40, size: 'max' });

test('union and difference of ranges are those of their seqs', async () => {
  await fc.assert(
    fc.property(someSeqs, someSeqs, (a, b) => {
      expect(unionRanges(rangesOf(a), rangesOf(b))).toEqual(rangesOf([...a, ...b]));
      expect(missingRanges(rangesOf(a), rangesOf(b))).toEqual(rangesOf(a.filter((seq) => !b.includes(seq))));
    }),
  );
});
