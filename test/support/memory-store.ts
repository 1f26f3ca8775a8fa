import { assert } from '../../src/kernel/assert.ts';
import { compareUtf8 } from '../../src/kernel/utf8-order.ts';
import { checkValue } from '../../src/state/catalog/catalog.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { OriginId } from '../../src/crdt/log-entry.ts';
import {
  conflictsMax,
  quarantineBytesMax,
  quarantineRowsMax,
  type Among,
  type KeyRange,
  type KeyRecorder,
  type OriginRow,
  type Row,
  type SetAside,
  type SetAsideTable,
  type Snapshot,
  type Store,
  type IndexedKey,
} from '../../src/state/store.ts';
import type { CheckValue } from '../../src/state/values.ts';
import { KeyRecorders } from '../../src/io/store/key-recorders.ts';
import { isInLiveRange, keyRowOf } from '../../src/io/store/snapshot.ts';
import { Snapshots } from '../../src/io/store/snapshots.ts';
import { SortedMap } from '../../src/io/store/sorted-map.ts';

/** As in SQLite. */
const pageBytesMax = 256 * 1024;

interface Table {
  readonly rows: SortedMap<string, Row>;
  readonly byIx: Map<string, SortedMap<string, Row>>;
  tableIndex: number;
}

const hasValue = ({ value }: Row): boolean => value !== null;
const isAny = (): boolean => true;

/** The first `limit` wanted rows from a key on. It reads no row behind them. */
function firstOf(
  read: (from: string, limit: number) => Iterable<Row>,
  from: string,
  limit: number,
  isWanted: (row: Row) => boolean,
): Row[] {
  const rows: Row[] = [];
  for (let next = from; rows.length < limit;) {
    const most = limit - rows.length;
    const page = [...read(next, most)];
    rows.push(...page.filter(isWanted));
    const last = page[most - 1];
    if (last === undefined) break;
    next = `${last.key}\0`;
  }
  return rows;
}

/** A store in memory, for tests and the simulator. It passes the same tests as the SQLite store. */
export class MemoryStore implements Store {
  readonly #tables = new Map<Kind, Table>();
  readonly #meta = new Map<string, string>();
  readonly #heads = new Map<number, number>();
  /** For each origin and seq, the rows that this log entry wrote and that were not overwritten, by kind and key. */
  readonly #entries = new Map<number, Map<number, Map<string, Row>>>();
  readonly #origins = new Map<number, OriginRow>();
  readonly #setAside = {
    quarantine: { rows: new Map<number, SetAside>(), ever: 0, bytes: 0 },
    conflicts: { rows: new Map<number, SetAside>(), ever: 0, bytes: 0 },
  };
  readonly #snapshots: Snapshots;
  readonly #recorders = new KeyRecorders();
  #undo: (() => void)[] | undefined;

  /** `rowsPerPage`: of a scan. */
  constructor(rowsPerPage = 250) {
    const tables = this.#tables;
    this.#snapshots = new Snapshots({
      get tableIndexes() {
        const indexes: number[] = [];
        for (const [kind, { tableIndex }] of tables) indexes[kind] = tableIndex;
        return indexes;
      },
      get: (kind, key) => this.get(kind, key),
      range: (kind, from, to, limit, isLive) =>
        firstOf(
          (next, most) => this.range(kind, next, to, most),
          from,
          limit,
          isLive ? isInLiveRange : isAny,
        ),
      byIndex: (kind, ix, from, limit, isLive) =>
        firstOf((next, most) => this.byIndex(kind, ix, next, most), from, limit, isLive ? hasValue : isAny),
      live: (kind, from, to, limit) =>
        firstOf((next, most) => this.range(kind, next, to, most), from, limit, hasValue),
      suspectChecks: (from, limit) => this.suspectChecks(from, limit),
      tombstonesAmong: (kind, among, limit) => this.#tombstonesAmong(kind, among).slice(0, limit),
      rowPages: (kind, to, isLive) => (from) => {
        const read = (next: string, most: number): Iterable<Row> => this.range(kind, next, to, most);
        const rows = firstOf(read, from, rowsPerPage, isLive ? hasValue : isAny);
        let bytes = 0;
        const end = rows.findIndex(
          ({ value }, nth) => (bytes += value?.length ?? 0) > pageBytesMax && nth > 0,
        );
        return end < 0 ? rows : rows.slice(0, end);
      },
      keyPages:
        (kind, to) =>
        (from, limit = Infinity) =>
          [...this.range(kind, from, to, Math.min(limit, rowsPerPage))].map(keyRowOf),
    });
  }

  get(kind: Kind, key: string): Row | undefined {
    return this.#tables.get(kind)?.rows.get(key);
  }

  *range(kind: Kind, from: string, to: string | undefined, limit = Infinity): Iterable<Row> {
    const rows = this.#tables.get(kind)?.rows;
    if (rows === undefined) return;
    let count = 0;
    for (const [key, row] of rows.entries(from)) {
      if (count >= limit || (to !== undefined && compareUtf8(key, to) >= 0)) return;
      count += 1;
      yield row;
    }
  }

  snapshot(range?: KeyRange): Snapshot {
    return this.#snapshots.take(range);
  }

  snapshotAt(index: number, from: string, to: string | undefined): Snapshot | undefined {
    return this.#snapshots.takeAt(index, from, to);
  }

  recordKeys(kind: Kind): KeyRecorder {
    return this.#recorders.open(kind);
  }

  byIndex(kind: Kind, ix: string, from = '', limit = Infinity): Iterable<Row> {
    const rows: Row[] = [];
    for (const row of this.#tables.get(kind)?.byIx.get(ix)?.values(from) ?? []) {
      if (rows.push(row) >= limit) break;
    }
    return rows;
  }

  live(kind: Kind, from = '', to?: string): readonly Row[] {
    // Not through `this.range`, which tests watch: SQLite hands out no tombstone for this.
    return [...MemoryStore.prototype.range.call(this, kind, from, to)].filter(hasValue);
  }

  tombstoneCount(belowIndex = Infinity): number {
    return this.tombstones(belowIndex, Infinity).length;
  }

  liveByIndex(kind: Kind, ix: string): readonly Row[] {
    return [...this.byIndex(kind, ix)].filter(hasValue);
  }

  liveRange(kind: Kind, from: string, to: string | undefined): readonly Row[] {
    return [...this.range(kind, from, to)].filter(isInLiveRange);
  }

  suspectChecks(from = '', limit = Infinity): readonly Row[] {
    const read = (next: string, most: number): Iterable<Row> =>
      MemoryStore.prototype.range.call(this, Kind.check, next, undefined, most);
    const isSuspect = ({ status, type }: CheckValue): boolean => status !== 'passing' || type === 'session';
    return firstOf(read, from, limit, (row) => hasValue(row) && isSuspect(checkValue(row)));
  }

  deletedIndex(kind: Kind, among: Among): number {
    return this.#tombstonesAmong(kind, among)[0]?.modifyIndex ?? 0;
  }

  /** It does not go through `range`, since SQLite hands out no row for this. */
  #tombstonesAmong(kind: Kind, among: Among): readonly Row[] {
    const table = this.#tables.get(kind);
    const rows =
      typeof among === 'string' ? table?.byIx.get(among)?.values('') : table?.rows.values(among.from);
    const found: Row[] = [];
    for (const row of rows ?? []) {
      if (typeof among !== 'string' && among.to !== undefined && compareUtf8(row.key, among.to) >= 0) break;
      if (row.value === null) found.push(row);
    }
    return found.toSorted((a, b) => b.modifyIndex - a.modifyIndex);
  }

  tombstones(belowIndex: number, limit: number): readonly Row[] {
    const rows = [...this.#tables.values()].flatMap((table) => table.rows.valuesArray());
    return rows
      .filter((row) => row.value === null && row.modifyIndex < belowIndex)
      .toSorted((a, b) => a.modifyIndex - b.modifyIndex)
      .slice(0, limit);
  }

  *indexed(kind: Kind): Iterable<Row> {
    for (const rows of this.#tables.get(kind)?.byIx.values() ?? [])
      yield* rows.valuesArray().filter(hasValue);
  }

  indexedKeys(kind: Kind, after: IndexedKey, limit: number): readonly IndexedKey[] {
    const order = (a: IndexedKey, b: IndexedKey): number =>
      compareUtf8(a.ix, b.ix) || compareUtf8(a.key, b.key);
    return Array.from(this.indexed(kind), ({ ix, key }) => ({ ix: ix ?? '', key }))
      .filter((each) => order(each, after) > 0)
      .toSorted(order)
      .slice(0, limit);
  }

  tableIndex(kind: Kind): number {
    return this.#tables.get(kind)?.tableIndex ?? 0;
  }

  highestIndex(): number {
    let highest = 0;
    for (const { tableIndex } of this.#tables.values()) highest = Math.max(highest, tableIndex);
    return highest;
  }

  kinds(): readonly Kind[] {
    return [...this.#tables]
      .filter(([, table]) => table.tableIndex > 0)
      .map(([kind]) => kind)
      .toSorted((a, b) => a - b);
  }

  *byDots(origin: number, fromSeq: number, toSeq: number): Iterable<Row> {
    const entries = this.#entries.get(origin);
    if (entries === undefined) return;
    if (toSeq - fromSeq < entries.size) {
      for (let seq = toSeq; seq >= fromSeq; seq--) yield* entries.get(seq)?.values() ?? [];
      return;
    }
    const seqs = [...entries.keys()].filter((seq) => fromSeq <= seq && seq <= toSeq);
    for (const seq of seqs.toSorted((a, b) => b - a)) yield* entries.get(seq)?.values() ?? [];
  }

  origins(): readonly OriginRow[] {
    return [...this.#origins.values()].toSorted((a, b) => a.ref - b.ref);
  }

  setAside(table: SetAsideTable, afterId: number, limit: number): readonly SetAside[] {
    return [...this.#setAside[table].rows.values()].filter(({ id }) => id > afterId).slice(0, limit);
  }

  setAsideByDots(table: SetAsideTable, origin: OriginId, from: number, to: number): readonly SetAside[] {
    return [...this.#setAside[table].rows.values()]
      .filter((each) => each.origin === origin && from <= each.seq && each.seq <= to)
      .toSorted((a, b) => b.seq - a.seq || a.id - b.id);
  }

  setAsideCount(table: SetAsideTable): { readonly now: number; readonly ever: number } {
    const { rows, ever } = this.#setAside[table];
    return { now: rows.size, ever };
  }

  headSeq(origin: number): number {
    return this.#heads.get(origin) ?? 0;
  }

  transact<T>(work: () => T): T {
    assert(this.#undo === undefined, 'transactions do not nest');
    this.#undo = [];
    try {
      const value = work();
      this.#undo = undefined;
      return value;
    } catch (error) {
      this.#rollback(0);
      this.#undo = undefined;
      throw error;
    }
  }

  attempt<T>(work: () => { readonly keep: boolean; readonly value: T }): T {
    assert(this.#undo !== undefined, 'attempt needs a transaction');
    const mark = this.#undo.length;
    try {
      const outcome = work();
      if (!outcome.keep) this.#rollback(mark);
      return outcome.value;
    } catch (error) {
      this.#rollback(mark);
      throw error;
    }
  }

  keysByIndex(kind: Kind, ix: string): readonly string[] {
    return [...this.byIndex(kind, ix)].map(({ key }) => key);
  }

  withoutFlush(work: () => boolean): void {
    work();
  }

  put(row: Row): void {
    assert(this.#undo !== undefined, 'writes need a transaction');
    this.#recorders.written(row.kind, row.key);
    this.#snapshots.beforeWrite(row.kind, row.key, () => this.get(row.kind, row.key));
    const table = this.#table(row.kind);
    const before = table.rows.get(row.key);
    const tableIndex = table.tableIndex;
    this.#place(table, row.key, before, row);
    table.tableIndex = Math.max(tableIndex, row.modifyIndex);
    const head = this.headSeq(row.origin);
    if (row.origin > 0) this.#heads.set(row.origin, Math.max(head, row.seq));
    this.#undo.push(() => {
      this.#place(table, row.key, row, before);
      table.tableIndex = tableIndex;
      this.#heads.set(row.origin, head);
    });
  }

  remove(kind: Kind, key: string): void {
    assert(this.#undo !== undefined, 'writes need a transaction');
    this.#recorders.written(kind, key);
    this.#snapshots.beforeWrite(kind, key, () => this.get(kind, key));
    const table = this.#table(kind);
    const before = table.rows.get(key);
    this.#place(table, key, before, undefined);
    this.#undo.push(() => this.#place(table, key, undefined, before));
  }

  getMeta(name: string): string | undefined {
    return this.#meta.get(name);
  }

  setMeta(name: string, value: string): void {
    assert(this.#undo !== undefined, 'writes need a transaction');
    const before = this.#meta.get(name);
    this.#meta.set(name, value);
    this.#undo.push(() => {
      if (before === undefined) this.#meta.delete(name);
      else this.#meta.set(name, before);
    });
  }

  putOrigin(row: OriginRow): void {
    assert(this.#undo !== undefined, 'writes need a transaction');
    const before = this.#origins.get(row.ref);
    this.#origins.set(row.ref, row);
    this.#undo.push(() => {
      if (before === undefined) this.#origins.delete(row.ref);
      else this.#origins.set(row.ref, before);
    });
  }

  removeOrigin(ref: number): void {
    assert(this.#undo !== undefined, 'writes need a transaction');
    const [before, head] = [this.#origins.get(ref), this.headSeq(ref)];
    this.#origins.delete(ref);
    this.#heads.delete(ref);
    if (this.#meta.has(`collected-seq:${ref}`)) this.setMeta(`collected-seq:${ref}`, '0');
    this.#undo.push(() => {
      if (before !== undefined) this.#origins.set(ref, before);
      this.#heads.set(ref, head);
    });
  }

  putSetAside(table: SetAsideTable, record: Omit<SetAside, 'id'>): number {
    assert(this.#undo !== undefined, 'writes need a transaction');
    const held = this.#setAside[table];
    const id = held.ever + 1;
    held.ever = id;
    this.#undo.push(() => {
      held.ever = id - 1;
    });
    this.#setRow(table, id, { ...record, id });
    const [rowsMax, bytesMax] =
      table === 'quarantine' ? [quarantineRowsMax, quarantineBytesMax] : [conflictsMax, Infinity];
    for (const oldest of held.rows.keys()) {
      if (oldest > id - rowsMax && held.bytes <= bytesMax) break;
      this.#setRow(table, oldest, undefined);
    }
    return id;
  }

  markReplayed(id: number): void {
    const held = this.#setAside.conflicts.rows.get(id);
    if (held !== undefined) this.#setRow('conflicts', id, { ...held, replayed: true });
  }

  removeSetAside(table: SetAsideTable, id: number): void {
    this.#setRow(table, id, undefined);
  }

  close(): void {
    this.#tables.clear();
  }

  #setRow(table: SetAsideTable, id: number, row: SetAside | undefined): void {
    assert(this.#undo !== undefined, 'writes need a transaction');
    const held = this.#setAside[table];
    const before = held.rows.get(id);
    const { bytes } = held;
    held.bytes = bytes - (before?.value?.length ?? 0) + (row?.value?.length ?? 0);
    if (row === undefined) held.rows.delete(id);
    else held.rows.set(id, row);
    this.#undo.push(() => {
      held.bytes = bytes;
      if (before === undefined) held.rows.delete(id);
      else held.rows = new Map([...held.rows.set(id, before)].toSorted(([a], [b]) => a - b));
    });
  }

  #table(kind: Kind): Table {
    let table = this.#tables.get(kind);
    if (table === undefined) {
      table = { rows: new SortedMap<string, Row>(undefined, compareUtf8), byIx: new Map(), tableIndex: 0 };
      this.#tables.set(kind, table);
    }
    return table;
  }

  #place(table: Table, key: string, before: Row | undefined, after: Row | undefined): void {
    if (before !== undefined && before.ix !== null) table.byIx.get(before.ix)?.delete(key);
    if (before !== undefined && before.origin > 0) this.#leaveEntry(before);
    if (after === undefined) {
      table.rows.delete(key);
      return;
    }
    table.rows.set(key, after);
    if (after.origin > 0) this.#enterEntry(after);
    if (after.ix === null) return;
    let rows = table.byIx.get(after.ix);
    if (rows === undefined) {
      rows = new SortedMap<string, Row>(undefined, compareUtf8);
      table.byIx.set(after.ix, rows);
    }
    rows.set(key, after);
  }

  #enterEntry(row: Row): void {
    let entries = this.#entries.get(row.origin);
    if (entries === undefined) this.#entries.set(row.origin, (entries = new Map()));
    let rows = entries.get(row.seq);
    if (rows === undefined) entries.set(row.seq, (rows = new Map()));
    rows.set(`${row.kind}:${row.key}`, row);
  }

  #leaveEntry(row: Row): void {
    const entries = this.#entries.get(row.origin);
    const rows = entries?.get(row.seq);
    rows?.delete(`${row.kind}:${row.key}`);
    if (rows?.size === 0) entries?.delete(row.seq);
  }

  #rollback(mark: number): void {
    const undo = this.#undo ?? [];
    while (undo.length > mark) undo.pop()?.();
  }
}
