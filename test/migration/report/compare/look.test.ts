import { expect, test } from '@jest/globals';
import type { SideEntry } from '../../../../migration/report/compare/entries.ts';
import { differenceOf, judgeLook, lookAgain, type Look } from '../../../../migration/report/compare/look.ts';

const delays = [1000, 5000, 30_000];

function entry(content: string, modifyIndex: number): SideEntry {
  return {
    kind: 'kv',
    key: 'k',
    content,
    flags: 0n,
    session: '',
    modifyIndex,
    length: content.length,
    fields: null,
    text: null,
  };
}

/** Null: the side does not have the key. `index` is Consul's. */
function look(before: string | null, target: string | null, after = before, index = 1): Look {
  const side = (content: string | null, at: number): SideEntry | undefined =>
    content === null ? undefined : entry(content, at);
  return { before: side(before, index), target: side(target, 1), after: side(after, index) };
}

test('the target may agree with Consul as it was before or after', () => {
  expect(judgeLook(look('a', 'a', 'b'))).toEqual({ kind: 'equal' });
  expect(judgeLook(look('a', 'b', 'b'))).toEqual({ kind: 'equal' });
  expect(judgeLook(look('a', 'c', 'b'))).toEqual({ kind: 'moving' });
  expect(judgeLook(look('a', 'c'))).toEqual({ kind: 'differs', mismatch: 'value' });
  expect(judgeLook(look('a', null))).toEqual({ kind: 'differs', mismatch: 'missing' });
  expect(judgeLook(look(null, 'a'))).toEqual({ kind: 'differs', mismatch: 'extra' });
});

test('a change of either side starts the rounds of a difference anew', () => {
  let difference = differenceOf(look('a', 'b'), 0, delays);
  const next = (again: Look, nowMs: number): number => {
    ({ difference } = lookAgain(difference, again, nowMs, delays));
    return difference.recheck.round;
  };
  expect(next(look('a', 'b'), 1000)).toBe(1);
  expect(next(look('c', 'b', 'c', 2), 5000)).toBe(0);
  expect(next(look('c', 'b', 'c', 2), 6000)).toBe(1);
  expect(next(look('c', 'x', 'c', 2), 10_000)).toBe(0);
  expect(difference.recheck.resets).toBe(2);
});

test('a difference that has cleared is shown as it was while it differed', () => {
  const difference = differenceOf(look('a', 'b'), 0, delays);
  expect(lookAgain(difference, look('a', 'a'), 1000, delays)).toEqual({
    outcome: 'transient',
    openMs: 1000,
    difference,
  });
});
