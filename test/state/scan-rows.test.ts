import { expect, test } from '@jest/globals';
import { Kind } from '../../src/state/kinds.ts';
import { pagesOf } from '../../src/state/scan-rows.ts';
import { StateFixture } from '../support/state.ts';

function pageLengths(keys: number, valueBytes: number): readonly number[] {
  const fixture = new StateFixture();
  const names = Array.from({ length: keys }, (_, at) => `k${1000 + at}`);
  for (const key of names)
    fixture.step({
      kind: 'kv-put',
      key,
      flags: 0n,
      value: new Uint8Array(valueBytes),
      mode: { kind: 'plain' },
    });
  const pages = [...pagesOf(fixture.store, Kind.kv, 'k', 'l', 100)];
  expect(pages.flat().map(({ key }) => key)).toEqual(names);
  return pages.map(({ length }) => length);
}

test('pages of small values grow to the most that a caller allows', () => {
  expect(pageLengths(300, 10)).toEqual([16, 64, 100, 100, 20]);
});

test('pages of large values shrink to about half a megabyte', () => {
  expect(pageLengths(21, 200_000)).toEqual([16, 2, 2, 1]);
});
