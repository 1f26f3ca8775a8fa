import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SqliteStore } from '../../src/io/sqlite-store.ts';
import { must } from '../../src/kernel/assert.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { Scan, SlicedTransaction } from '../../src/state/store.ts';
import { rowOf } from '../support/store-model.ts';

let dir: string;
let store: SqliteStore;

beforeEach(() => {
  // Characters that mean something in a URI.
  dir = mkdtempSync(join(tmpdir(), 'grapevine-test-sliced ?#%é-'));
  store = new SqliteStore({ file: join(dir, 'db'), rowsPerPage: 1 });
  store.transact(() => write('abc', 1));
});
afterEach(() => {
  store.close();
  rmSync(dir, { recursive: true });
});

function write(keys: string, modifyIndex: number): void {
  for (const key of keys) store.put(rowOf({ key, modifyIndex }));
}

/** A transaction that has written b and d. */
function begun(): SlicedTransaction {
  const slice: SlicedTransaction = must(store.beginSliced(() => slice(() => true)));
  slice(() => {
    write('bd', 2);
    return false;
  });
  return slice;
}

function shown(
  scan: Scan<{ key: string; modifyIndex: number }> = store.scan(Kind.kv, '', undefined),
): string {
  const rows = [];
  for (let page = scan.next(); page !== undefined; page = scan.next()) rows.push(...page);
  return rows.map(({ key, modifyIndex }) => `${key}${modifyIndex}`).join(' ');
}

test('readers see nothing of a sliced transaction before its last slice, and then all of it', () => {
  const seen = (): unknown => [shown(), store.get(Kind.kv, 'b')?.modifyIndex, store.tableIndex(Kind.kv)];
  const slice = begun();
  expect(seen()).toEqual(['a1 b1 c1', 1, 1]);
  expect(() => write('x', 3)).toThrow('writes need a transaction');
  expect(slice(() => store.get(Kind.kv, 'd') !== undefined)).toBe(true);
  expect(seen()).toEqual(['a1 b2 c1 d2', 2, 2]);
});

test('scans that began before or during it keep their state after it, and kept moments end', () => {
  const before = store.scan(Kind.kv, '', undefined);
  store.transact(() => write('c', 5));
  const slice = begun();
  const during = store.scanKeys(Kind.kv, '', undefined);
  const moment = store.keepMoment();
  slice(() => true);
  store.transact(() => write('abc', 6));
  expect([shown(before), shown(during)]).toEqual(['a1 b1 c1', 'a1 b1 c5']);
  expect(store.hasMoment(moment)).toBe(false);
});

test('a slice that throws undoes all slices', () => {
  const slice = begun();
  expect(() => slice(() => must<boolean>(undefined, 'broken'))).toThrow('broken');
  expect([shown(), store.tableIndex(Kind.kv)]).toEqual(['a1 b1 c1', 1]);
});

test('another transaction has it finished first', () => {
  begun();
  store.transact(() => write('d', 3));
  expect(shown()).toBe('a1 b2 c1 d3');
});

test('a recorder of keys misses none of its writes: an earlier one hears of them, a later one begins after them', () => {
  const earlier = store.recordKeys(Kind.kv);
  begun();
  store.recordKeys(Kind.kv);
  expect([...earlier.keys]).toEqual(['b', 'd']);
  expect(shown()).toBe('a1 b2 c1 d2');
});

test('a backup has it, also while a scan still reads the state before', async () => {
  const scan = store.scan(Kind.kv, '', undefined);
  begun()(() => true);
  expect(store.beginSliced(() => undefined)).toBeUndefined();
  const saved = store.backup(join(dir, 'copy'));
  scan.close();
  await saved;
  const copy = new SqliteStore({ file: join(dir, 'copy') });
  expect(shown(copy.scan(Kind.kv, '', undefined))).toBe('a1 b2 c1 d2');
  copy.close();
});
