import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { routeTable } from '../../../../compat/routes/table.ts';
import { localKeyNames } from '../../../../migration/ports/local-keys.ts';
import { decodedSlices, decodeInSlices } from '../../../../migration/consul/read/decode-in-slices.ts';
import { decodeNames } from '../../../../migration/consul/read/decode.ts';
import { mergeNames } from '../../../../migration/consul/read/plan-leaves.ts';
import { sortedUnique } from '../../../../src/kernel/utf8-order.ts';
import { put } from '../../../node/machine.ts';
import { withShortSlices } from '../../../support/counting-scheduler.ts';
import { StateFixture } from '../../../support/state.ts';

const names = Array.from({ length: 30_000 }, (_, n) => `app/é-${n}`);
const bodyOf = (list: readonly string[]): Buffer => Buffer.from(JSON.stringify(list));

describe('a long list', () => {
  test('is decoded in slices, with other work between them', async () => {
    const order: string[] = [];
    const decoded = await withShortSlices(() =>
      decodeInSlices(bodyOf(names), (text) => {
        order.push('slice');
        setImmediate(() => order.push('other'));
        return decodeNames(text);
      }),
    );
    expect(decoded).toEqual({ ok: true, value: names });
    expect(order.join(' ')).toMatch(/^(slice ){1,3}other .*slice/);
  });

  test('keeps names whole that end like the gap between two names', async () => {
    const odd = names.map((name, n) => [name, `${name}",`, ','][n % 3] ?? '');
    expect(await decodeInSlices(bodyOf(odd), decodeNames)).toEqual({ ok: true, value: odd });
  });

  test.each([0, 4])('is sliced wherever its chunks end, with an indentation of %i', async (indent) => {
    const odd = Array.from({ length: 12_000 }, (_, n) => `${n}${['\\', '",[', '\\"}', '🍇', '{,'][n % 5]}`);
    const body = Buffer.from(JSON.stringify(odd, null, indent));
    const chunks = Array.from({ length: body.length / 7 + 1 }, (_, n) => body.subarray(7 * n, 7 * n + 7));
    const slices: (readonly string[])[] = [];
    for await (const slice of decodedSlices(chunks, decodeNames)) slices.push(slice.ok ? slice.value : []);
    expect(slices.flat()).toEqual(odd);
    expect(slices.length).toBeGreaterThan(2);
  });

  test('is refused where its end is missing', async () => {
    expect((await decodeInSlices(bodyOf(names).subarray(0, -1), decodeNames)).ok).toBe(false);
  });
});

test('merged names are sorted and unique, also where a list is not', async () => {
  const list = fc.array(fc.string({ unit: fc.constantFrom('a', '/', '\uFFFD', '🍇'), maxLength: 3 }));
  const property = fc.property(
    fc.array(fc.oneof(list, list.map(sortedUnique)), { maxLength: 3 }),
    async (lists) => {
      expect(await mergeNames(lists)).toEqual(sortedUnique(lists.flat()));
    },
  );
  await fc.assert(property, { seed: 1 });
});

test('the names of a replica leave out deleted keys, and directories that have no others', async () => {
  const state = new StateFixture();
  const live = sortedUnique(['a/', 'a/x', ...Array.from({ length: 900 }, (_, n) => `a/${n % 3}/${n}`)]);
  for (const key of [...live, 'a/gone/1', 'b']) state.request(routeTable, 'PUT', `/v1/kv/${key}`, 'value');
  state.request(routeTable, 'DELETE', '/v1/kv/a/gone/1');
  expect(await localKeyNames(state.store, 'a/')).toEqual(live);
  expect(await localKeyNames(state.store, 'a/', '/')).toEqual(['a/', 'a/0/', 'a/1/', 'a/2/', 'a/x']);
});

test('the names of a replica are whole over many pages', async () => {
  const state = new StateFixture();
  const keys = Array.from({ length: 9000 }, (_, n) => `a/${10_000 + n}`);
  for (const key of keys) state.step(put(key, 'x'));
  expect(await localKeyNames(state.store, 'a/')).toEqual(keys);
});
