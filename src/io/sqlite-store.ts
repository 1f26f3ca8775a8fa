import Database from 'better-sqlite3';
import { assert } from '../kernel/assert.ts';
import { Kind } from '../state/kinds.ts';
import type { OriginId } from '../crdt/log-entry.ts';
import type {
  KeyRecorder,
  KeyRow,
  KeyScan,
  OriginRow,
  Row,
  Scan,
  ScannedRow,
  SetAside,
  SetAsideTable,
  Store,
} from '../state/store.ts';
import { keyRowOf, Scans } from './range-scan.ts';
import { cacheKey, RowCache } from './row-cache.ts';
import { SqliteFile } from './sqlite-file.ts';
import { SqlitePages } from './sqlite-pages.ts';
import { SqliteSideTables } from './sqlite-side-tables.ts';
import { openDatabase, type SqliteOptions } from './sqlite-open.ts';

const columns =
  'kind, key, term, timeline, stamp, born, origin, seq, beside, ix, create_index AS createIndex, modify_index AS modifyIndex, value';

/** Left to itself, SQLite prefers the primary key, and reads all rows of the kind. */
const byIx = 'registers INDEXED BY registers_by_ix';

type Statement = Database.Statement;

/** More than one log entry has, whose rows may be put twice. */
const unwrittenMax = 256;

/** Memory of the row cache. Guess. */
const rowCacheBytesMax = 4 * 1024 * 1024;

/**
 * The store in a SQLite database. With `synchronous=FULL`, a transaction is on disk when `transact` returns. Errors of
 * the disk (full, read-only, corrupt) are thrown as SQLite reports them: see `fatalDatabaseError`.
 */
export class SqliteStore implements Store {
  readonly #db: Database.Database;
  readonly #cache = new RowCache(rowCacheBytesMax);
  /** Rows that were put in the present transaction, and that SQLite gets before it is asked for anything but one key. */
  #unwritten = new Map<string, Row>();
  readonly #tableIndexes = new Map<number, number>();
  #tableIndexesBefore: Map<number, number> | undefined;
  readonly #statements = new Map<string, Statement>();
  readonly #sideTables = new SqliteSideTables((sql) => this.#statement(sql));
  readonly #pages: SqlitePages;
  readonly #scans = new Scans();
  readonly #file: SqliteFile;
  readonly #get: Statement;
  readonly #put: Statement;
  readonly #begin: Statement;
  readonly #commit: Statement;
  readonly #rollback: Statement;

  constructor(options: SqliteOptions) {
    this.#db = openDatabase(options);
    this.#file = new SqliteFile(this.#db);
    this.#pages = new SqlitePages((sql) => this.#statement(sql), options.rowsPerPage);
    this.#get = this.#db.prepare(`SELECT ${columns} FROM registers WHERE kind = ? AND key = ?`);
    this.#put = this.#db.prepare(
      'INSERT INTO registers (kind, key, term, timeline, stamp, born, origin, seq, beside, ix, create_index, modify_index, value)' +
        ' VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT (kind, key) DO UPDATE SET' +
        ' term = excluded.term, timeline = excluded.timeline, stamp = excluded.stamp, born = excluded.born,' +
        ' origin = excluded.origin, seq = excluded.seq, beside = excluded.beside, ix = excluded.ix, create_index = excluded.create_index,' +
        ' modify_index = excluded.modify_index, value = excluded.value',
    );
    this.#begin = this.#db.prepare('BEGIN IMMEDIATE');
    this.#commit = this.#db.prepare('COMMIT');
    this.#rollback = this.#db.prepare('ROLLBACK');
    this.#loadTableIndexes();
  }

  get(kind: Kind, key: string): Row | undefined {
    const held = this.#unwritten.get(cacheKey(kind, key)) ?? this.#cache.get(kind, key);
    if (held !== undefined) return held;
    const row = this.#get.get(kind, key) as Row | undefined;
    if (row !== undefined) this.#cache.set(row);
    return row;
  }

  range(kind: Kind, from: string, to: string | undefined, limit?: number): Iterable<Row> {
    return this.#range(columns, kind, from, to, limit) as Row[];
  }

  rangeKeys(kind: Kind, from: string, to: string | undefined): Iterable<KeyRow> {
    const rows = this.#range('key, value IS NOT NULL AS live, modify_index AS modifyIndex', kind, from, to);
    for (const row of rows as { live: number | boolean }[]) row.live = row.live === 1;
    return rows as KeyRow[];
  }

  scan(kind: Kind, from: string, to: string | undefined, at?: number): Scan<ScannedRow> {
    const pace = this.#pages.pace('rows');
    const page = (key: string, bytesMax: number): readonly ScannedRow[] =>
      this.#pages.rows(kind, key, to, pace, bytesMax);
    return this.#scans.open({ kind, from, to }, { page, of: (row) => row }, at);
  }

  scanKeys(kind: Kind, from: string, to: string | undefined, at?: number): KeyScan {
    const pace = this.#pages.pace('keys');
    const page = (key: string, _bytesMax: number, limit?: number): readonly KeyRow[] =>
      this.#pages.keys(kind, key, to, pace, limit);
    return this.#scans.open({ kind, from, to }, { page, of: keyRowOf }, at);
  }

  keepMoment(): number {
    const index = this.tableIndex(Kind.kv);
    this.#scans.moments.add(index);
    return index;
  }

  hasMoment(index: number): boolean {
    return this.#scans.moments.has(index);
  }

  recordKeys(kind: Kind): KeyRecorder {
    return this.#scans.record(kind);
  }

  byIndex(kind: Kind, ix: string): Iterable<Row> {
    const sql = `SELECT ${columns} FROM ${byIx} WHERE kind = ? AND ix = ? ORDER BY key`;
    return this.#question(sql).all(kind, ix) as Row[];
  }

  tombstones(belowIndex: number, limit: number): readonly { readonly kind: Kind; readonly key: string }[] {
    const sql =
      'SELECT kind, key FROM registers WHERE value IS NULL AND modify_index < ? ORDER BY modify_index LIMIT ?';
    return this.#question(sql).all(belowIndex, limit) as { kind: Kind; key: string }[];
  }

  indexed(kind: Kind): Iterable<Row> {
    return this.#question(`SELECT ${columns} FROM ${byIx} WHERE kind = ? AND ix IS NOT NULL`).all(
      kind,
    ) as Row[];
  }

  tableIndex(kind: Kind): number {
    return this.#tableIndexes.get(kind) ?? 0;
  }

  highestIndex(): number {
    return Math.max(0, ...this.#tableIndexes.values());
  }

  kinds(): readonly Kind[] {
    return ([...this.#tableIndexes.keys()] as Kind[]).toSorted((a, b) => a - b);
  }

  headSeq(origin: number): number {
    // `origin > 0` lets SQLite use its index by dots.
    const sql = 'SELECT max(seq) FROM registers WHERE origin = ? AND origin > 0';
    const held = this.#question(sql).pluck().get(origin) as number | null;
    return Math.max(held ?? 0, Number(this.getMeta(`head-seq:${origin}`) ?? 0));
  }

  byDots(origin: number, fromSeq: number, toSeq: number): Iterable<Row> {
    const sql = `SELECT ${columns} FROM registers WHERE origin = ? AND seq BETWEEN ? AND ? AND origin > 0 ORDER BY seq DESC`;
    return this.#question(sql).iterate(origin, fromSeq, toSeq) as IterableIterator<Row>;
  }

  origins(): readonly OriginRow[] {
    return this.#sideTables.origins();
  }

  setAside(table: SetAsideTable, afterId: number, limit: number): readonly SetAside[] {
    return this.#sideTables.setAside(table, afterId, limit);
  }

  setAsideByDots(table: SetAsideTable, origin: OriginId, from: number, to: number): readonly SetAside[] {
    return this.#sideTables.setAsideByDots(table, origin, from, to);
  }

  setAsideCount(table: SetAsideTable): { readonly now: number; readonly ever: number } {
    return this.#sideTables.setAsideCount(table);
  }

  transact<T>(work: () => T): T {
    assert(!this.#db.inTransaction, 'transactions do not nest');
    this.#tableIndexesBefore = new Map(this.#tableIndexes);
    this.#begin.run();
    try {
      const value = work();
      this.#write();
      this.#commit.run();
      return value;
    } catch (error) {
      if (this.#db.inTransaction) this.#rollback.run();
      this.#unwritten = new Map();
      this.#cache.clear();
      this.#restoreTableIndexes(this.#tableIndexesBefore);
      throw error;
    } finally {
      this.#tableIndexesBefore = undefined;
    }
  }

  attempt<T>(work: () => { readonly keep: boolean; readonly value: T }): T {
    assert(this.#db.inTransaction, 'attempt needs a transaction');
    const tableIndexes = new Map(this.#tableIndexes);
    this.#write();
    this.#statement('SAVEPOINT attempt').run();
    let keep = false;
    try {
      const outcome = work();
      keep = outcome.keep;
      return outcome.value;
    } finally {
      // On a full or failing disk SQLite has already rolled back the whole transaction, and its error must be thrown
      // on.
      if (!keep) {
        this.#unwritten = new Map();
        this.#cache.clear();
      }
      if (this.#db.inTransaction) {
        if (!keep) {
          this.#statement('ROLLBACK TO attempt').run();
          this.#restoreTableIndexes(tableIndexes);
        }
        this.#statement('RELEASE attempt').run();
      }
    }
  }

  put(row: Row): void {
    assert(this.#db.inTransaction, 'writes need a transaction');
    this.#scans.keep(row.kind, row.key, () => this.get(row.kind, row.key));
    this.#unwritten.set(cacheKey(row.kind, row.key), row);
    if (this.#unwritten.size >= unwrittenMax) this.#write();
    this.#cache.set(row);
    if (row.modifyIndex > this.tableIndex(row.kind)) this.#tableIndexes.set(row.kind, row.modifyIndex);
  }

  remove(kind: Kind, key: string): void {
    assert(this.#db.inTransaction, 'writes need a transaction');
    this.#scans.keep(kind, key, () => this.get(kind, key));
    // The table's index and the origin's head must not fall when their row is removed, not even after a restart.
    this.setMeta(`table-index:${kind}`, String(this.tableIndex(kind)));
    const origin = this.get(kind, key)?.origin ?? 0;
    if (origin > 0) this.setMeta(`head-seq:${origin}`, String(this.headSeq(origin)));
    this.#question('DELETE FROM registers WHERE kind = ? AND key = ?').run(kind, key);
    this.#cache.delete(kind, key);
  }

  getMeta(name: string): string | undefined {
    return this.#statement('SELECT value FROM meta WHERE name = ?').pluck().get(name) as string | undefined;
  }

  setMeta(name: string, value: string): void {
    assert(this.#db.inTransaction, 'writes need a transaction');
    this.#statement(
      'INSERT INTO meta (name, value) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET value = excluded.value',
    ).run(name, value);
  }

  putOrigin(row: OriginRow): void {
    assert(this.#db.inTransaction, 'writes need a transaction');
    this.#sideTables.putOrigin(row);
  }

  putSetAside(table: SetAsideTable, record: Omit<SetAside, 'id'>): number {
    assert(this.#db.inTransaction, 'writes need a transaction');
    return this.#sideTables.putSetAside(table, record);
  }

  markReplayed(id: number): void {
    assert(this.#db.inTransaction, 'writes need a transaction');
    this.#sideTables.markReplayed(id);
  }

  removeSetAside(table: SetAsideTable, id: number): void {
    assert(this.#db.inTransaction, 'writes need a transaction');
    this.#sideTables.removeSetAside(table, id);
  }

  /** Copies the database as it is now to a file, while it is in use. Resolves when the copy is complete. */
  backup(file: string): Promise<void> {
    return this.#file.copy(file);
  }

  close(): void {
    this.#file.close();
  }

  /** Prepares a question about more than one key. */
  #question(sql: string): Statement {
    this.#write();
    return this.#statement(sql);
  }

  #write(): void {
    if (this.#unwritten.size === 0) return;
    for (const row of this.#unwritten.values()) {
      this.#put.run(
        row.kind,
        row.key,
        row.term,
        row.timeline,
        row.stamp,
        row.born,
        row.origin,
        row.seq,
        row.beside,
        row.ix,
        row.createIndex,
        row.modifyIndex,
        row.value,
      );
    }
    this.#unwritten = new Map();
  }

  #range(what: string, kind: Kind, from: string, to: string | undefined, limit?: number): unknown[] {
    const sql =
      `SELECT ${what} FROM registers WHERE kind = ? AND key >= ?${to === undefined ? '' : ' AND key < ?'}` +
      ` ORDER BY key${limit === undefined ? '' : ' LIMIT ?'}`;
    const parameters: unknown[] = [kind, from];
    if (to !== undefined) parameters.push(to);
    if (limit !== undefined) parameters.push(limit);
    return this.#question(sql).all(...parameters);
  }

  #statement(sql: string): Statement {
    let statement = this.#statements.get(sql);
    if (statement === undefined) {
      statement = this.#db.prepare(sql);
      this.#statements.set(sql, statement);
    }
    return statement;
  }

  #loadTableIndexes(): void {
    const rows = this.#db
      .prepare('SELECT kind, max(modify_index) AS tableIndex FROM registers GROUP BY kind')
      .all() as { kind: number; tableIndex: number }[];
    for (const row of rows) this.#tableIndexes.set(row.kind, row.tableIndex);
    const floors = this.#db.prepare("SELECT name, value FROM meta WHERE name LIKE 'table-index:%'").all() as {
      name: string;
      value: string;
    }[];
    for (const floor of floors) {
      const kind = Number(floor.name.slice('table-index:'.length));
      this.#tableIndexes.set(kind, Math.max(this.#tableIndexes.get(kind) ?? 0, Number(floor.value)));
    }
  }

  #restoreTableIndexes(from: ReadonlyMap<number, number>): void {
    this.#tableIndexes.clear();
    for (const [kind, index] of from) this.#tableIndexes.set(kind, index);
  }
}
