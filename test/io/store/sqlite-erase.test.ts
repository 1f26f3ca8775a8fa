import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import Database from 'better-sqlite3';
import { SqliteStore } from '../../../src/io/store/sqlite/store.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { rowOf } from '../../support/store-model.ts';

let dir: string;
let file: string;
let store: SqliteStore;
let expected: Map<string, string | null>;
let seed: number;

const below = (limit: number): number => (seed = (seed * 48_271) % 2_147_483_647) % limit;

function put(key: string, word: string | null): void {
  const text = word?.repeat(1 + below(must([8, 60, 60, 300, 3000][below(5)]))) ?? null;
  expected.set(key, text);
  store.put(rowOf({ key, value: text === null ? null : Buffer.from(text), modifyIndex: expected.size }));
}

function putSome(count: number): void {
  for (let n = 0; n < count; n++) put(`key/${below(3000)}`, below(5) === 0 ? null : 'public.');
}

const filesWithSecret = (): string[] =>
  ['', '-wal'].flatMap((end) => (readFileSync(file + end).includes('SECRET') ? `db${end}` : []));

/** Opens the files as a crash would leave them. */
function expectWholeAfterCrash(): void {
  const copy = join(dir, 'copy');
  for (const end of ['', '-wal']) copyFileSync(file + end, copy + end);
  const db = new Database(copy);
  const rows = db.prepare('SELECT key, CAST(value AS TEXT) FROM registers WHERE kind = ?').raw().all(Kind.kv);
  const verdict = db.pragma('integrity_check', { simple: true });
  db.close();
  const wrong = (rows as [string, string | null][]).filter(([key, text]) => expected.get(key) !== text);
  expect([verdict, rows.length, wrong]).toEqual(['ok', expected.size, []]);
}

// Secrets lie among other rows, so that they move between pages, and their freed pages are used again.
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'grapevine-test-erase-'));
  file = join(dir, 'db');
  store = new SqliteStore({ file });
  [expected, seed] = [new Map(), 1];
  store.transact(() => {
    for (let n = 0; n < 1500; n++) put(`key/${below(3000)}`, n % 2 === 0 ? 'SECRET.' : 'public.');
    store.setMeta('long', 'public.'.repeat(900));
  });
  store.transact(() => {
    for (const [key, text] of expected) if (text?.startsWith('SECRET')) put(key, below(2) ? null : 'public.');
  });
  store.transact(() => putSome(50));
});
afterEach(() => {
  store.close();
  rmSync(dir, { recursive: true });
});

test('deleted and overwritten values leave the files, and later writes do not bring them back', async () => {
  expect(filesWithSecret()).toEqual(['db', 'db-wal']);
  await store.eraseDeleted();
  expect(filesWithSecret()).toEqual([]);
  expectWholeAfterCrash();
  store.transact(() => putSome(500));
  expect(filesWithSecret()).toEqual([]);
  expectWholeAfterCrash();
});

test('writes, a sliced transaction, a copy and a second erasure go on meanwhile, and nothing is lost', async () => {
  const erasure = { isDone: false };
  const erased = store.eraseDeleted().finally(() => (erasure.isDone = true));
  must(store.disk).hurry();
  store.transact(() => putSome(300));
  const slice = must(store.beginSliced(() => undefined));
  while (!slice(() => (putSome(100), true)));
  const others = Promise.all([store.backup(join(dir, 'backup')), store.eraseDeleted()]);
  for (let turn = 0; turn < 30 && !erasure.isDone; turn++) {
    store.transact(() => putSome(5));
    if (turn === 3) expectWholeAfterCrash();
    await nextTurn();
  }
  await erased;
  expect(filesWithSecret()).toEqual([]);
  await others;
  store.transact(() => putSome(300));
  expect(filesWithSecret()).toEqual([]);
  expectWholeAfterCrash();
});

test('a stop ends the erasure with an error', async () => {
  const erased = store.eraseDeleted();
  must(store.disk).hurry();
  await nextTurn();
  store.close();
  await expect(erased).rejects.toThrow('the gateway has stopped');
  store = new SqliteStore({ file });
  expectWholeAfterCrash();
});

test('a page whose bytes do not add up is not changed', async () => {
  await store.backup(join(dir, 'backup'));
  const bytes = readFileSync(file);
  const sound = new Database(join(dir, 'backup'));
  const leaf = "SELECT pageno FROM dbstat WHERE name = 'registers' AND pagetype = 'leaf' AND ncell > 1";
  const offset = ((sound.prepare(leaf).pluck().get() as number) - 1) * 4096;
  sound.close();
  bytes.writeUInt16BE(1, offset + 3);
  writeFileSync(file, bytes);
  await expect(store.eraseDeleted()).rejects.toThrow('unexpected format');
  expect(readFileSync(file).compare(bytes, offset, offset + 4096, offset, offset + 4096)).toBe(0);
});
