import { afterAll, expect, jest, test } from '@jest/globals';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MemoryStore } from '../../support/memory-store.ts';
import { SqliteConnection } from '../../../src/io/store/sqlite/connection.ts';
import { SqliteStore } from '../../../src/io/store/sqlite/store.ts';
import { must } from '../../../src/kernel/assert.ts';
import { atOnce } from '../../../src/kernel/steps.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Projection, Row, RowView, Store } from '../../../src/state/store.ts';

const kind = Kind.service;
const dir = mkdtempSync(join(tmpdir(), 'grapevine-test-snapshot-'));
afterAll(() => rmSync(dir, { recursive: true }));

let stamp = 0;

/** Adds, changes and removes rows all over 701 keys. */
function write(store: Store, rows: number): true {
  for (let left = rows; left > 0; left--) {
    const key = `k${(++stamp * 433) % 701}`;
    const version = { term: 1, timeline: 0, stamp, born: 1, origin: 0, seq: 0, beside: 0 };
    const ix = ['a', 'b'][stamp % 3] ?? null;
    if (stamp % 5 === 0) store.remove(kind, key);
    else
      store.put({
        ...version,
        kind,
        key,
        ix,
        value: stamp % 4 === 0 ? null : Uint8Array.of(1),
        createIndex: 1,
        modifyIndex: stamp,
      });
  }
  return true;
}

const reads: readonly ((view: RowView) => Iterable<Row | undefined>)[] = [
  (view) => view.range(kind, '', undefined),
  (view) => view.range(kind, 'k2', 'k5'),
  (view) => view.range(kind, 'k1', undefined, 70),
  (view) => view.byIndex(kind, 'a'),
  (view) => view.liveByIndex(kind, 'a'),
  (view) => view.liveRange(kind, 'k2', 'k5'),
  (view) => Array.from({ length: 701 }, (_, nth) => view.get(kind, `k${nth}`)),
];

test.each<[string, () => Store]>([
  ['memory', () => new MemoryStore()],
  ['SQLite', () => new SqliteStore({ file: ':memory:' })],
])('a snapshot of %s shows one moment, whatever is written between its rows', (_, open) => {
  const store = open();
  store.transact(() => write(store, 600));
  for (const read of reads) {
    const [expected, index] = [Array.from(read(store), (row) => row?.stamp), store.tableIndex(kind)];
    const snapshot = store.snapshot();
    store.transact(() => write(store, 50));
    expect(Array.from(read(snapshot), (row) => store.transact(() => write(store, 2)) && row?.stamp)).toEqual(
      expected,
    );
    expect(snapshot.tableIndex(kind)).toBe(index);
    snapshot.close();
  }
  store.close();
});

test.each<[string, () => Store]>([
  ['memory', () => new MemoryStore()],
  ['SQLite', () => new SqliteStore({ file: ':memory:' })],
])('%s leaves tombstones out of live reads, and knows the newest one, also in a snapshot', (_, open) => {
  const store = open();
  store.transact(() => write(store, 600));
  const stamps = (rows: Iterable<Pick<Row, 'modifyIndex'>>): number[] =>
    Array.from(rows, (row) => row.modifyIndex);
  const deleted = (rows: readonly Row[]): readonly Row[] => rows.filter(({ value }) => value === null);
  const live = (rows: Iterable<Row>): readonly Row[] => [...rows].filter(({ value }) => value !== null);
  const [byIx, inRange] = [[...store.byIndex(kind, 'a')], [...store.range(kind, 'k2', 'k5')]];
  const allLive = stamps(live(store.range(kind, '', undefined)));
  const expected = [
    stamps(live(byIx)),
    stamps(inRange.filter(({ value, ix }) => value !== null || ix === null)),
    Math.max(...stamps(deleted(byIx))),
    Math.max(...stamps(deleted(inRange))),
  ];
  const read = (view: RowView): unknown => [
    stamps(view.liveByIndex(kind, 'a')),
    stamps(view.liveRange(kind, 'k2', 'k5')),
    view.deletedIndex(kind, 'a'),
    view.deletedIndex(kind, { from: 'k2', to: 'k5' }),
  ];
  expect(read(store)).toEqual(expected);
  const snapshot = store.snapshot();
  for (let round = 0; round < 4; round++) {
    store.transact(() => write(store, 200));
    expect([read(snapshot), stamps(snapshot.scanLive(kind))]).toEqual([expected, allLive]);
  }
  snapshot.close();
  store.close();
});

test('a projection shows its own snapshot, whichever was projected before it, across rollbacks and slices', () => {
  const store = new SqliteStore({ file: join(dir, 'projected') });
  const stamps: Projection<number> = {
    name: 'stamps',
    kind,
    rows: (view) => view.byIndex(kind, 'a'),
    map: (row) => (row.ix === 'a' ? row.stamp : undefined),
  };
  const take = () => ({
    snapshot: store.snapshot(),
    expected: Array.from(store.byIndex(kind, 'a'), (row) => row.stamp),
  });
  const check = ({ snapshot, expected }: ReturnType<typeof take>): void =>
    expect([...atOnce(snapshot.project(stamps)).values()]).toEqual(expected);
  store.transact(() => write(store, 600));
  const first = take();
  const paused = first.snapshot.project(stamps);
  paused.next();
  for (const change of [
    () => store.transact(() => write(store, 40)),
    () => store.transact(() => store.attempt(() => ({ keep: false, value: write(store, 40) }))),
    () => expect([...atOnce(paused).values()]).toEqual(first.expected),
    () =>
      must(store.disk).transact(
        () => void write(store, 40),
        () => undefined,
      ),
    () => must(store.disk).hurry(),
    () => {
      const slice = must(store.beginSliced(() => undefined));
      while (!slice(() => write(store, 40)));
    },
  ]) {
    change();
    const now = take();
    for (const each of [now, first, now]) check(each);
    now.snapshot.close();
  }
  first.snapshot.close();
  store.close();
});

test('snapshots taken before and during a sliced transaction show nothing of it afterwards', () => {
  const store = new SqliteStore({ file: join(dir, 'db') });
  const all = (view: RowView) => reads.map((read) => Array.from(read(view), (row) => row?.stamp));
  store.transact(() => write(store, 600));
  const [first, before] = [all(store), store.snapshot()];
  store.transact(() => write(store, 50));
  const slice = must(store.beginSliced(() => undefined));
  slice(() => false);
  const [second, during] = [all(store), store.snapshot()];
  while (!slice(() => write(store, 300)));
  store.transact(() => write(store, 50));
  expect([all(before), all(during)]).toEqual([first, second]);
  expect(all(store)).not.toEqual(second);
  store.close();
});

test('a scan that fits into one page takes one statement, and leaves out what is written after it', () => {
  const store = new SqliteStore({ file: ':memory:' });
  store.transact(() => write(store, 10));
  const keys = Array.from(store.range(kind, '', undefined), ({ key }) => key);
  const snapshot = store.snapshot();
  const scan = snapshot.scan(kind);
  const statement = jest.spyOn(SqliteConnection.prototype, 'statement');
  expect(scan.nextPage()?.map(({ key }) => key)).toEqual(keys);
  expect(statement).toHaveBeenCalledTimes(1);
  store.transact(() => write(store, 10));
  statement.mockClear();
  expect(scan.nextPage()).toBeUndefined();
  expect(statement).not.toHaveBeenCalled();
  statement.mockRestore();
  snapshot.close();
  store.close();
});
