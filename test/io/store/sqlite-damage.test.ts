import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import Database from 'better-sqlite3';
import { checksumOf } from '../../../src/io/store/sqlite/checksum.ts';
import { SqliteStore } from '../../../src/io/store/sqlite/store.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { keysBelow, scanRows } from '../../../src/state/scan-rows.ts';
import type { Row } from '../../../src/state/store.ts';
import { Machine, put } from '../../node/machine.ts';

test.each([
  "value = x'00'",
  'value = NULL',
  'stamp = stamp + 2',
  'term = 9',
  'seq = 77',
  "ix = 'x'",
  "key = 'bb'",
])('a row with %s is never read, and is removed alone', (damage) => {
  const directory = mkdtempSync(join(tmpdir(), 'damage-'));
  const file = join(directory, 'db');
  const machine = new Machine(new SqliteStore({ file }));
  for (const key of ['a', 'b', 'c']) machine.do(put(key, key));
  machine.store.close();
  new Database(file).exec(`UPDATE registers SET ${damage} WHERE key = 'b'`).close();
  const store = new SqliteStore({ file });
  const keys = (): string[] => [...store.range(Kind.kv, '', undefined)].map(({ key }) => key);
  expect(keys).toThrow('does not fit its checksum');
  expect(() => [...scanRows(store, keysBelow(''))]).toThrow('does not fit its checksum');
  expect(store.damagedRows()).toHaveLength(1);
  store.transact(() => store.removeDamagedRows());
  expect([keys(), store.damagedRows()]).toEqual([['a', 'c'], []]);
  store.close();
  rmSync(directory, { recursive: true });
});

test('a checksum stays the same once V8 has optimized its code', () => {
  const version = { term: 1, timeline: 0, stamp: 7, born: 1, origin: 2, seq: 7, beside: 0 };
  const row: Row = {
    ...version,
    kind: Kind.kv,
    key: 'k',
    ix: null,
    createIndex: 1,
    modifyIndex: 7,
    value: new Uint8Array(7),
  };
  expect([...new Set(Array.from({ length: 200_000 }, () => checksumOf(row)))]).toEqual([395_211_027]);
});
