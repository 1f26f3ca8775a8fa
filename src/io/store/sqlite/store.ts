import { assert, must } from '../../../kernel/assert.ts';
import { Kind } from '../../../state/kinds.ts';
import type { OriginId } from '../../../crdt/log-entry.ts';
import type {
  Disk,
  FrozenView,
  KeyRecorder,
  KeyRow,
  KeyScan,
  OriginRow,
  Row,
  Scan,
  ScannedRow,
  SetAside,
  SetAsideTable,
  SlicedTransaction,
  Store,
} from '../../../state/store.ts';
import { KeyRecorders } from '../key-recorders.ts';
import { keyRowOf } from '../range-scan.ts';
import { RegisterMap } from '../register-map.ts';
import { isWithin, ReplacedRows } from '../replaced-rows.ts';
import type { Sql, Statement } from './sql.ts';
import { SqliteConnection } from './connection.ts';
import { SqliteFile } from './file.ts';
import {
  byIx,
  columns,
  getSql,
  offHeap,
  pageByIxSql,
  pageBytes,
  pagesPerWrite,
  putParameters,
  putSql,
  rangeQuery,
  type Query,
} from './rows.ts';
import { SqliteSideTables } from './side-tables.ts';
import { SqliteSliced } from './sliced.ts';
import { openDatabase, type SqliteOptions } from './open.ts';

/** More than one log entry has, whose rows may be put twice. A large value is written at once. */
const [unwrittenMax, unwrittenValueBytesMax] = [256, 16 * 1024];

/**
 * The store in a SQLite database. A transaction is on disk when `transact` returns. Errors of
 * the disk (full, read-only, corrupt) are thrown as SQLite reports them: see `fatalDatabaseError`.
 */
export class SqliteStore implements Store {
  readonly disk: Disk | undefined;
  readonly #db: Sql;
  readonly #file: SqliteFile;
  /** Between the slices of a sliced transaction: one that shows the state before it. */
  #connection: SqliteConnection;
  /** Set while a slice runs. */
  #sliced: SqliteSliced | undefined;
  /** Set during a sliced transaction: has it finished at once. */
  #hurry: (() => void) | undefined;
  /** Rows that were put in the present transaction, and that SQLite gets before it is asked for anything but one key. */
  #unwritten = new RegisterMap<Row>();
  /** About how many pages the last transaction has written. */
  #pages = 0;
  /** Set during a transaction that is flushed in the background. */
  #replacing: ReplacedRows | undefined;
  readonly #sideTables = new SqliteSideTables((sql) => this.#statement(sql));
  readonly #recorders = new KeyRecorders();

  constructor(options: SqliteOptions) {
    const open = openDatabase(options);
    this.#db = open.db;
    this.#file = new SqliteFile(open);
    this.#connection = new SqliteConnection(open.db, options.rowsPerPage);
    const { disk } = this.#file;
    this.disk = disk && {
      transact: (work, done) => this.#transactInBackground(work, done),
      isBusy: () => disk.isBusy,
      whenIdle: (call) => disk.whenIdle(call),
      hurry: () => disk.hurry(),
    };
  }

  get(kind: Kind, key: string): Row | undefined {
    const replaced = this.#unflushed?.of(kind);
    if (replaced?.has(key) === true) return replaced.get(key);
    const held = this.#unwritten.get(kind, key) ?? this.#connection.cache.get(kind, key);
    if (held !== undefined) return held ?? undefined;
    const row = (this.#snapshotFrom(kind, key) ?? this.#connection).statement(getSql).get(kind, key) as
      | Row
      | undefined;
    if (row === undefined) this.#connection.cache.setMissing(kind, key);
    else this.#connection.cache.set(row);
    return row;
  }

  range(kind: Kind, from: string, to: string | undefined, limit?: number): Iterable<Row> {
    const replaced = this.#unflushed?.of(kind).size ?? 0;
    const present = this.#range(columns, kind, from, to, limit && limit + replaced) as Row[];
    if (replaced === 0) return present;
    return this.#flushed(kind, present, isWithin(from, to)).slice(0, limit);
  }

  rangeKeys(kind: Kind, from: string, to: string | undefined): Iterable<KeyRow> {
    const rows = this.#range('key, value IS NOT NULL AS live, modify_index AS modifyIndex', kind, from, to);
    for (const row of rows as { live: number | boolean }[]) row.live = row.live === 1;
    return (
      this.#unflushed?.restore(kind, rows as KeyRow[], isWithin(from, to), keyRowOf) ?? (rows as KeyRow[])
    );
  }

  scan(kind: Kind, from: string, to: string | undefined, at?: number): Scan<ScannedRow> {
    const { pages } = this.#connection;
    const size = pages.sizeOfPages('rows');
    const page = (key: string, bytesMax: number): readonly ScannedRow[] =>
      pages.rows(kind, key, to, size, bytesMax);
    return this.#connection.scans.open({ kind, from, to }, { page, of: (row) => row }, at);
  }

  scanKeys(kind: Kind, from: string, to: string | undefined, at?: number): KeyScan {
    const { pages } = this.#connection;
    const size = pages.sizeOfPages('keys');
    const page = (key: string, _bytesMax: number, limit?: number): readonly KeyRow[] =>
      pages.keys(kind, key, to, size, limit);
    return this.#connection.scans.open({ kind, from, to }, { page, of: keyRowOf }, at);
  }

  freeze(kinds: readonly Kind[]): FrozenView {
    // After a sliced transaction the store has another connection, and this one shows the state before it.
    const connection = this.#connection;
    const rows = ({ sql, parameters }: Query): Row[] => connection.statement(sql).all(...parameters) as Row[];
    return connection.scans.freeze(kinds, {
      tableIndex: (kind) => this.tableIndex(kind),
      get: (kind, key) =>
        connection === this.#connection
          ? this.get(kind, key)
          : (connection.statement(getSql).get(kind, key) as Row | undefined),
      range: (kind, from, to, limit) => rows(rangeQuery(columns, kind, from, to, limit)),
      byIndex: (kind, ix, from, limit) => rows({ sql: pageByIxSql, parameters: [kind, ix, from, limit] }),
    });
  }

  keepMoment(): number {
    const index = this.tableIndex(Kind.kv);
    this.#connection.scans.keepMoment(index);
    return index;
  }

  hasMoment(index: number): boolean {
    return this.#connection.scans.moments.has(index);
  }

  recordKeys(kind: Kind): KeyRecorder {
    // The recorder would miss what that transaction has written so far.
    this.#hurry?.();
    return this.#recorders.open(kind, this.#unflushed?.of(kind).keys());
  }

  byIndex(kind: Kind, ix: string): Iterable<Row> {
    const sql = `SELECT ${columns} FROM ${byIx} WHERE kind = ? AND ix = ? ORDER BY key`;
    return this.#flushed(kind, this.#afterWrites(sql).all(kind, ix) as Row[], (row) => row.ix === ix);
  }

  tombstones(belowIndex: number, limit: number): readonly { readonly kind: Kind; readonly key: string }[] {
    const sql =
      'SELECT kind, key FROM registers WHERE value IS NULL AND modify_index < ? ORDER BY modify_index LIMIT ?';
    return this.#afterWrites(sql).all(belowIndex, limit) as { kind: Kind; key: string }[];
  }

  indexed(kind: Kind): Iterable<Row> {
    const sql = `SELECT ${columns} FROM ${byIx} WHERE kind = ? AND ix IS NOT NULL`;
    return this.#flushed(kind, this.#afterWrites(sql).all(kind) as Row[], (row) => row.ix !== null);
  }

  tableIndex(kind: Kind): number {
    return (this.#unflushed ?? this.#connection).tableIndexes[kind] ?? 0;
  }

  highestIndex(): number {
    return Math.max(0, ...Object.values((this.#unflushed ?? this.#connection).tableIndexes));
  }

  kinds(): readonly Kind[] {
    return Object.keys((this.#unflushed ?? this.#connection).tableIndexes).map(Number) as Kind[];
  }

  headSeq(origin: number): number {
    // `origin > 0` lets SQLite use its index by dots.
    const sql = 'SELECT max(seq) FROM registers WHERE origin = ? AND origin > 0';
    const held = this.#afterWrites(sql).pluck().get(origin) as number | null;
    return Math.max(held ?? 0, Number(this.getMeta(`head-seq:${origin}`) ?? 0));
  }

  byDots(origin: number, fromSeq: number, toSeq: number): Iterable<Row> {
    const sql = `SELECT ${columns} FROM registers WHERE origin = ? AND seq BETWEEN ? AND ? AND origin > 0 ORDER BY seq DESC`;
    return this.#afterWrites(sql).iterate(origin, fromSeq, toSeq) as IterableIterator<Row>;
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
    const value = this.#commit(work);
    if (this.#pages === 0) return value;
    this.#file.disk?.flush();
    this.#file.checkpointIfDue(this.#pages);
    return value;
  }

  #transactInBackground(work: () => void, done: (error: unknown) => void): boolean {
    const disk = must(this.#file.disk);
    const replaced = this.#commit(() => {
      this.#replacing = new ReplacedRows(this.#connection.tableIndexes.slice());
      work();
      return this.#replacing;
    });
    if (this.#pages === 0) return false;
    const { scans } = this.#connection;
    scans.unflushed = replaced;
    disk.startFlush(() => {
      if (disk.error === undefined) scans.unflushed = undefined;
      done(disk.error);
      this.#file.checkpointIfDue(this.#pages);
    });
    return true;
  }

  #commit<T>(work: () => T): T {
    assert(!this.#connection.inTransaction, 'transactions do not nest');
    this.#hurry?.();
    this.disk?.hurry();
    this.#pages = 0;
    this.#connection.begin();
    try {
      const value = work();
      this.#write();
      this.#connection.commit();
      return value;
    } catch (error) {
      this.#rollBack();
      throw error;
    } finally {
      this.#replacing = undefined;
    }
  }

  beginSliced(hurry: () => void): SlicedTransaction | undefined {
    this.disk?.hurry();
    const connections = this.#file.openSliced();
    if (connections === undefined) return undefined;
    const sliced = new SqliteSliced(this.#connection, this.#db, connections);
    this.#hurry = hurry;
    return (work) => {
      this.#sliced = sliced;
      this.#connection = sliced.writer;
      try {
        sliced.slice(() => {
          const isLast = work();
          this.#write();
          return isLast;
        });
        return sliced.hasEnded;
      } catch (error) {
        sliced.abort();
        this.#rollBack();
        throw error;
      } finally {
        this.#sliced = undefined;
        if (sliced.hasEnded) this.#hurry = undefined;
        else this.#connection = sliced.reader;
      }
    };
  }

  #rollBack(): void {
    this.#unwritten = new RegisterMap();
    this.#connection.rollBack();
  }

  attempt<T>(work: () => { readonly keep: boolean; readonly value: T }): T {
    const end = this.savepoint();
    let keep = false;
    try {
      const outcome = work();
      keep = outcome.keep;
      return outcome.value;
    } finally {
      end(keep);
    }
  }

  savepoint(): (keep: boolean) => void {
    assert(this.#connection.inTransaction, 'attempt needs a transaction');
    const tableIndexes = this.#connection.tableIndexes.slice();
    this.#afterWrites('SAVEPOINT attempt').run();
    return (keep) => {
      // On a full or failing disk SQLite has already rolled back the whole transaction, and its error must be thrown
      // on.
      if (!keep) {
        this.#unwritten = new RegisterMap();
        this.#connection.cache.clear();
      }
      if (!this.#connection.isAborted) {
        if (!keep) {
          this.#statement('ROLLBACK TO attempt').run();
          this.#connection.tableIndexes = tableIndexes;
        }
        this.#statement('RELEASE attempt').run();
      }
    };
  }

  put(row: Row): void {
    this.#beginWriteOf(row.kind, row.key);
    this.#pages += (row.value?.length ?? 0) / pageBytes;
    this.#sliced?.written(row.kind, row.key);
    this.#unwritten.set(row.kind, row.key, row);
    if (this.#unwritten.size >= unwrittenMax || (row.value?.length ?? 0) > unwrittenValueBytesMax)
      this.#write();
    this.#connection.cache.set(row);
    if (row.modifyIndex > this.tableIndex(row.kind))
      this.#connection.tableIndexes[row.kind] = row.modifyIndex;
  }

  remove(kind: Kind, key: string): void {
    this.#beginWriteOf(kind, key);
    // The table's index and the origin's head must not fall when their row is removed, not even after a restart.
    this.setMeta(`table-index:${kind}`, String(this.tableIndex(kind)));
    const origin = this.get(kind, key)?.origin ?? 0;
    if (origin > 0) this.setMeta(`head-seq:${origin}`, String(this.headSeq(origin)));
    this.#sliced?.written(kind, key);
    this.#afterWrites('DELETE FROM registers WHERE kind = ? AND key = ?').run(kind, key);
    this.#connection.cache.setMissing(kind, key);
  }

  getMeta(name: string): string | undefined {
    return this.#statement('SELECT value FROM meta WHERE name = ?').pluck().get(name) as string | undefined;
  }

  setMeta(name: string, value: string): void {
    this.#beginWrite();
    this.#statement(
      'INSERT INTO meta (name, value) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET value = excluded.value',
    ).run(name, value);
  }

  putOrigin(row: OriginRow): void {
    this.#beginWrite();
    this.#sideTables.putOrigin(row);
  }

  removeOrigin(ref: number): void {
    this.#beginWrite();
    this.#statement('DELETE FROM origins WHERE ref = ?').run(ref);
    this.#statement('DELETE FROM meta WHERE name = ?').run(`head-seq:${ref}`);
  }

  putSetAside(table: SetAsideTable, record: Omit<SetAside, 'id'>): number {
    this.#beginWrite();
    return this.#sideTables.putSetAside(table, record);
  }

  markReplayed(id: number): void {
    this.#beginWrite();
    this.#sideTables.markReplayed(id);
  }

  removeSetAside(table: SetAsideTable, id: number): void {
    this.#beginWrite();
    this.#sideTables.removeSetAside(table, id);
  }

  /** Copies the database as it is now to a file, while it is in use. Resolves when the copy is complete. */
  backup(file: string): Promise<void> {
    return this.#file.copy(file);
  }

  close(): void {
    this.#file.close();
  }

  get #unflushed(): ReplacedRows | undefined {
    return this.#connection.scans.unflushed;
  }

  /** The rows that a query finds in the state that is on disk. */
  #flushed(kind: Kind, present: Row[], matches: (row: Row) => boolean): Row[] {
    return this.#unflushed?.restore(kind, present, matches, (row) => row) ?? present;
  }

  #beginWrite(): void {
    assert(this.#connection.inTransaction, 'writes need a transaction');
    this.#pages += pagesPerWrite;
  }

  #beginWriteOf(kind: Kind, key: string): void {
    this.#beginWrite();
    const held = (): Row | undefined => this.get(kind, key);
    this.#recorders.written(kind, key);
    this.#connection.scans.keep(kind, key, held);
    this.#replacing?.keep(kind, key, held);
  }

  /** Prepares a statement that has to find all rows that were put. */
  #afterWrites(sql: string): Statement {
    this.#write();
    return this.#statement(sql);
  }

  #write(): void {
    if (this.#unwritten.size === 0) return;
    assert(!this.#connection.isAborted, 'writes need a transaction');
    if (this.#sliced === undefined) {
      const put = this.#statement(putSql);
      this.#unwritten.forEach((row) => put.run(...putParameters(row, row.value && offHeap(row.value))));
    } else {
      const calls: unknown[][] = [];
      this.#unwritten.forEach((row) => calls.push(putParameters(row, row.value)));
      this.#sliced.runEach(putSql, calls);
    }
    this.#unwritten = new RegisterMap();
  }

  #range(what: string, kind: Kind, from: string, to: string | undefined, limit?: number): unknown[] {
    const { sql, parameters } = rangeQuery(what, kind, from, to, limit);
    return (this.#snapshotFrom(kind, from)?.statement(sql) ?? this.#afterWrites(sql)).all(...parameters);
  }

  /** In a slice: the snapshot, if nothing was written from this key on. */
  #snapshotFrom(kind: Kind, key: string): SqliteConnection | undefined {
    return this.#sliced?.isUnwrittenFrom(kind, key) === true ? this.#sliced.reader : undefined;
  }

  #statement(sql: string): Statement {
    return this.#connection.statement(sql);
  }
}
