import { describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import { keyRowOf } from '../../src/io/store/snapshot.ts';
import { must } from '../../src/kernel/assert.ts';
import { Kind } from '../../src/state/kinds.ts';
import { scanRows } from '../../src/state/scan-rows.ts';
import type { Row, ScannedRow, Store } from '../../src/state/store.ts';
import { applyTo, keysOf, rowOf, transaction, withRisingIndexes } from './store-model.ts';
import type { StoreUnderTest } from './store-suite.ts';

/** What a scan shows of a row, in a form that compares equal whichever class its bytes have. */
function scanned({ key, value, createIndex, modifyIndex }: ScannedRow): unknown {
  return { key, createIndex, modifyIndex, value: value === null ? null : [...value] };
}

function putAll(store: Store, rows: readonly Row[]): void {
  store.transact(() => {
    for (const row of rows) store.put(row);
  });
}

/** What every store must do while a range of it is read page by page. `open`: with a few rows in a page. */
export function describeScans(title: string, open: () => StoreUnderTest): void {
  // oxlint-disable-next-line jest/valid-title -- one suite for several stores
  describe(`${title}, read page by page`, () => {
    function withStore(work: (store: Store) => void): void {
      const under = open();
      try {
        work(under.store);
      } finally {
        under.dispose();
      }
    }

    test('a scan shows a range as it was when the scan began, whatever is written and rolled back meanwhile', async () => {
      const from = fc.constantFrom('', 'a', 'é');
      const to = fc.constantFrom(undefined, 'b', '\uffff');
      const writes = fc.array(transaction, { maxLength: 12 });
      await fc.assert(
        fc.property(writes, writes, from, to, (before, during, start, end) => {
          withStore((store) => {
            const all = withRisingIndexes([...before, ...during]);
            const write = (one: (typeof all)[number] | undefined): void => {
              if (one !== undefined) applyTo(store, one);
            };
            for (const one of all.slice(0, before.length)) write(one);
            const expected = [...store.range(Kind.kv, start, end)].map(scanned);
            const expectedKeys = [...store.range(Kind.kv, start, end)].map(keyRowOf);
            const later = all.slice(before.length);
            const range = { kind: Kind.kv, from: start, to: end };
            // One snapshot forgets the rows that it has passed, and the other keeps all.
            const [pages, snapshot] = [scanRows(store, range), store.snapshot()];
            const scan = snapshot.scanKeys(Kind.kv, start, end);
            const rows: unknown[] = [];
            const keys: unknown[] = [];
            for (let isDone = false; !isDone; write(later.shift())) {
              const [page, names] = [pages.next().value, scan.nextPage()];
              rows.push(...(page ?? []).map(scanned));
              keys.push(...(names ?? []));
              isDone = page === undefined && names === undefined;
            }
            expect(rows).toEqual(expected);
            expect(keys).toEqual(expectedKeys);
          });
        }),
        { numRuns: 60 },
      );
    });

    test('all retained states stay readable, whatever is written and rolled back since', async () => {
      await fc.assert(
        fc.property(fc.array(transaction, { maxLength: 20 }), (writes) => {
          withStore((store) => {
            const moments = new Map<number, readonly unknown[]>();
            for (const one of withRisingIndexes(writes)) {
              const index = store.tableIndex(Kind.kv);
              must(store.snapshotAt(index, 'a', undefined)).close();
              if (!moments.has(index))
                moments.set(index, [...store.range(Kind.kv, 'a', undefined)].map(scanned));
              applyTo(store, one);
            }
            for (const [index, expected] of moments) {
              const snapshot = must(store.snapshotAt(index, 'a', undefined));
              const rows = Array.from(snapshot.scan(Kind.kv, 'a'), scanned);
              const keys = keysOf(snapshot.scanKeys(Kind.kv, 'a'));
              expect(rows).toEqual(expected);
              expect(keys).toEqual((expected as { key: string }[]).map(({ key }) => key));
            }
          });
        }),
        { numRuns: 20 },
      );
    });

    test('the oldest retained states are dropped when their rows take too much memory', () => {
      withStore((store) => {
        const value = new Uint8Array(500_000);
        for (let modifyIndex = 1; modifyIndex <= 30; modifyIndex++) {
          putAll(store, [rowOf({ key: 'a', value, modifyIndex })]);
          must(store.snapshotAt(modifyIndex, '', undefined)).close();
        }
        const seenAt = (index: number) =>
          store.snapshotAt(index, '', undefined)?.get(Kind.kv, 'a')?.modifyIndex;
        expect([1, 20, 30, 31].map(seenAt)).toEqual([undefined, 20, 30, undefined]);
      });
    });

    test('a scan of keys skips what it is told to, also where writes changed it meanwhile', () => {
      withStore((store) => {
        const keys = Array.from({ length: 40 }, (_, at) => `k${String(at).padStart(2, '0')}`);
        putAll(
          store,
          keys.map((key) => rowOf({ key })),
        );
        const scan = store.snapshot().scanKeys(Kind.kv, 'k');
        expect(keysOf(scan.nextPage(2) ?? [])).toEqual(['k00', 'k01']);
        store.transact(() => {
          for (const key of ['k05', 'k20', 'k30']) store.remove(Kind.kv, key);
          store.put(rowOf({ key: 'k205' }));
        });
        scan.skipTo('k20');
        // Never back.
        scan.skipTo('k01');
        expect(keysOf(scan.nextPage(2) ?? [])).toEqual(['k20', 'k21']);
        scan.skipTo('k295');
        expect(keysOf(scan.nextPage(1) ?? [])).toEqual(['k30', 'k31']);
        scan.skipTo(undefined);
        expect(scan.nextPage()).toBeUndefined();
      });
    });

    test('a scan of large values brings them whole, a few at a time', () => {
      withStore((store) => {
        const sizes = [0, 4096, 4097, 700_000, 10, 700_000, 5000];
        putAll(
          store,
          sizes.map((size, at) => rowOf({ key: `k${at}`, value: new Uint8Array(size).fill(at) })),
        );
        const scan = store.snapshot().scan(Kind.kv);
        const got: (readonly [string, number, boolean])[] = [];
        for (let page = scan.nextPage(); page !== undefined; page = scan.nextPage()) {
          expect(page.filter(({ value }) => (value?.length ?? 0) > 500_000).length).toBeLessThan(2);
          for (const { key, value } of page) {
            got.push([key, value?.length ?? -1, value?.every((byte) => key === `k${byte}`) === true]);
          }
        }
        expect(got).toEqual(sizes.map((size, at) => [`k${at}`, size, true]));
      });
    });
  });
}
