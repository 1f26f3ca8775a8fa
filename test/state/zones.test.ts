import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { MemoryStore } from '../support/memory-store.ts';
import { Kind } from '../../src/state/kinds.ts';
import { encodeValue, type ZoneValue } from '../../src/state/values.ts';
import { readZones, zoneOfKey } from '../../src/state/zones/zones.ts';
import { rowOf } from '../support/store-model.ts';

function zone(prefix: string): ZoneValue {
  return { prefix, ownerId: `owner of ${prefix}`, term: 1 };
}

describe('zones', () => {
  test('a key belongs to the zone with the longest matching prefix, whatever the order of zones', async () => {
    const prefixes = ['', 'a', 'a/', 'a/b', 'ab', '\u{1f600}'];
    await fc.assert(
      fc.property(
        fc.subarray(prefixes).chain((some) => fc.shuffledSubarray(some, { minLength: some.length })),
        fc
          .array(fc.constantFrom('a', 'b', '/', 'c', '\u{1f600}'), { maxLength: 5 })
          .map((parts) => parts.join('')),
        (some, key) => {
          const matching = some.filter((prefix) => key.startsWith(prefix));
          const longest = matching.toSorted((a, b) => b.length - a.length)[0];
          expect(zoneOfKey(some.map(zone), key)?.prefix).toBe(longest);
        },
      ),
    );
  });

  test('zones are read from the live registers of grants', () => {
    const store = new MemoryStore();
    store.transact(() => {
      for (const prefix of ['', 'a/', 'b/']) {
        store.put(rowOf({ kind: Kind.zone, key: prefix, value: encodeValue(zone(prefix)) }));
      }
      store.put(rowOf({ kind: Kind.zone, key: 'a/', value: null }));
    });
    expect(readZones(store)).toEqual([zone(''), zone('b/')]);
  });
});
