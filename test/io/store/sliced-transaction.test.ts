import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import fs, { mkdtempSync, renameSync, rmSync, statSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SqliteStore } from '../../../src/io/store/sqlite/store.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { SlicedTransaction } from '../../../src/state/store.ts';
import { rowOf } from '../../support/store-model.ts';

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
  const attempt = must(store.beginSliced(() => slice(() => true)));
  // Waits for the store, until the slice has run and, if it was the last one, is committed.
  const slice: SlicedTransaction = (work) => {
    let isLast = true;
    while (!attempt(() => (isLast = work()))) if (!isLast) return false;
    return true;
  };
  slice(() => {
    write('bd', 2);
    return false;
  });
  return slice;
}

function shown(snapshot = store.snapshot(), from = ''): string {
  const rows = [...snapshot.scan(Kind.kv, from)];
  snapshot.close();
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

test('snapshots taken before or during it keep their state after it, and retained states end', () => {
  const before = store.snapshot();
  store.transact(() => write('c', 5));
  const slice = begun();
  const during = store.snapshot();
  const index = store.tableIndex(Kind.kv);
  must(store.snapshotAt(index, '', undefined)).close();
  slice(() => true);
  store.transact(() => write('abc', 6));
  expect([shown(before), shown(during)]).toEqual(['a1 b1 c1', 'a1 b1 c5']);
  expect(store.snapshotAt(index, '', undefined)).toBeUndefined();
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

test('a backup has it, also while a snapshot still reads the state before', async () => {
  const snapshot = store.snapshot();
  begun()(() => true);
  const saved = store.backup(join(dir, 'copy'));
  snapshot.close();
  await saved;
  const copy = new SqliteStore({ file: join(dir, 'copy') });
  expect(shown(copy.snapshot())).toBe('a1 b2 c1 d2');
  copy.close();
});

test('a slice reads what earlier ones wrote, by key, by range and by dots', () => {
  const slice = begun();
  slice(() => {
    // Too large for the cache of rows.
    const value = new Uint8Array(3000);
    for (let seq = 1; seq <= 400; seq++) store.put(rowOf({ key: `a${seq}`, origin: 2, seq, value }));
    store.remove(Kind.kv, 'c');
    return false;
  });
  slice(() => {
    expect(store.get(Kind.kv, 'a7')?.seq).toBe(7);
    expect([...store.range(Kind.kv, 'b', undefined)].map(({ key }) => key)).toEqual(['b', 'd']);
    expect([...store.byDots(2, 1, 400)].map(({ seq }) => 400 - seq)).toEqual([...Array(400).keys()]);
    return true;
  });
});

test('a row that SQLite refuses undoes all slices, though the commit was on its way already', () => {
  const slice = begun();
  const refused = (): boolean => {
    write('e', 2.5);
    return true;
  };
  expect(() => slice(refused)).toThrow(expect.objectContaining({ code: 'SQLITE_CONSTRAINT_DATATYPE' }));
  expect(shown()).toBe('a1 b1 c1');
});

test('it is carried out and flushed without a second thread where that has failed', () => {
  // The snapshot keeps the store from starting another thread.
  const snapshot = store.snapshot();
  expect(() => begun()(() => must<boolean>(undefined, 'broken'))).toThrow('broken');
  const slice = begun();
  expect(shown()).toBe('a1 b1 c1');
  const flush = jest.spyOn(fs, 'fdatasyncSync');
  slice(() => true);
  expect(flush).toHaveBeenCalled();
  flush.mockRestore();
  expect([shown(), shown(snapshot)]).toEqual(['a1 b2 c1 d2', 'a1 b1 c1']);
});

test('it can begin while a backup is made, which has nothing of it', async () => {
  const saved = store.backup(join(dir, 'copy'));
  begun()(() => true);
  await saved;
  const copy = new SqliteStore({ file: join(dir, 'copy') });
  expect(shown(copy.snapshot())).toBe('a1 b1 c1');
  copy.close();
});

test('a backup takes no room for the pages of deleted rows, and has all other rows', async () => {
  const keys = Array.from({ length: 100 }, (_, i) => `job${i}`);
  store.transact(() => {
    for (const key of keys) store.put(rowOf({ key, value: Buffer.alloc(200_000, 1) }));
    write('xy', 2);
  });
  store.transact(() => keys.forEach((key) => store.remove(Kind.kv, key)));
  await store.backup(join(dir, 'copy'));
  const { size, blocks } = statSync(join(dir, 'copy'));
  expect([size > 20e6, 512 * blocks < 1e6]).toEqual([true, true]);
  const copy = new SqliteStore({ file: join(dir, 'copy') });
  expect(shown(copy.snapshot())).toBe('a1 b1 c1 x2 y2');
  copy.close();
});

test('other processes stay out of the database when its further connections are closed', async () => {
  begun()(() => true);
  await store.backup(join(dir, 'copy'));
  const read = "require('better-sqlite3')(process.argv[1], { timeout: 0 }).pragma('user_version')";
  expect(String(spawnSync(process.execPath, ['-e', read, join(dir, 'db')]).stderr)).toContain('SQLITE_BUSY');
});

test('writes go on during the checkpoint of a huge one, and the log gets short again', async () => {
  const mib = 1024 * 1024;
  const logBytes = (): number => statSync(join(dir, 'db-wal')).size;
  begun()(() => {
    for (let i = 0; i < 132; i++) store.put(rowOf({ key: `huge${i}`, value: new Uint8Array(mib / 2) }));
    return true;
  });
  expect(logBytes()).toBeGreaterThan(66 * mib);
  let index = 2;
  while (logBytes() > 64 * mib) {
    store.transact(() =>
      store.put(rowOf({ key: 'z', modifyIndex: ++index, value: Buffer.alloc(100_000, index) })),
    );
    await sleep(10);
  }
  store.close();
  store = new SqliteStore({ file: join(dir, 'db') });
  expect(shown(store.snapshot(), 'huge').split(' ').slice(132)).toEqual([`z${index}`]);
});

test('no further connection is made to a file that has replaced the database', async () => {
  await store.backup(join(dir, 'copy'));
  renameSync(join(dir, 'copy'), join(dir, 'db'));
  expect(store.beginSliced(() => undefined)).toBeUndefined();
});
