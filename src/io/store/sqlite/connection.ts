import { Kind } from '../../../state/kinds.ts';
import type { Among, IndexedKey, KeyRow, Row, ScannedRow } from '../../../state/store.ts';
import type { PageReader, PresentRows } from '../snapshot.ts';
import { Snapshots } from '../snapshots.ts';
import { verified } from './checksum.ts';
import { rowsBy, type LiveIndexName } from './live-indexes.ts';
import { columns, getSql, livePageByIxSql, pageByIxSql, rangeQuery, tombstonesQuery } from './rows.ts';
import type { Sql, Statement } from './sql.ts';
import { RowCache } from '../row-cache.ts';
import { SqlitePages } from './pages.ts';

/** Memory of the row cache. The value is an estimate. */
const rowCacheBytesMax = 4 * 1024 * 1024;

/** A connection to the database, and what is kept in memory of the state that it shows. */
export class SqliteConnection implements PresentRows {
  readonly cache = new RowCache(rowCacheBytesMax);
  readonly snapshots: Snapshots = new Snapshots(this);
  readonly #pages: SqlitePages;
  readonly #rowsPerPage: number | undefined;
  readonly #statements = new Map<string, Statement>();
  readonly #indexes: ReadonlySet<string>;
  #db: Sql;
  #tableIndexes: number[] | undefined;
  /** Set during a transaction. */
  #tableIndexesBefore: number[] | undefined;
  /** Whether SQLite has not been told of the present transaction yet. */
  #isUnbegun = false;

  constructor(db: Sql, rowsPerPage: number | undefined, indexes = indexesOf(db)) {
    this.#indexes = indexes;
    this.#db = db;
    this.#rowsPerPage = rowsPerPage;
    this.#pages = new SqlitePages((sql) => this.statement(sql), rowsPerPage);
  }

  get inTransaction(): boolean {
    return this.#tableIndexesBefore !== undefined;
  }

  /** Whether SQLite has rolled back by itself, as it does on a full or failing disk. */
  get isAborted(): boolean {
    return !this.#isUnbegun && this.#db.inTransaction === false;
  }

  begin(): void {
    this.statement('BEGIN IMMEDIATE').run();
    this.#tableIndexesBefore = this.tableIndexes.slice();
  }

  /** As `begin`, but SQLite's transaction begins with the first statement that may write. Heartbeats and ticks have none. */
  beginLazily(): void {
    this.#tableIndexesBefore = this.tableIndexes.slice();
    this.#isUnbegun = true;
  }

  commit(): void {
    if (this.#isUnbegun) this.#isUnbegun = false;
    else this.statement('COMMIT').run();
    this.committed();
  }

  committed(): void {
    this.#tableIndexesBefore = undefined;
  }

  rollBack(): void {
    this.cache.clear();
    this.#tableIndexes = this.#tableIndexesBefore;
    this.#tableIndexesBefore = undefined;
    this.#isUnbegun = false;
    if (!this.isAborted) this.statement('ROLLBACK').run();
  }

  /** By kind, with holes for kinds without rows. The first use reads all rows. */
  get tableIndexes(): number[] {
    if (this.#tableIndexes !== undefined) return this.#tableIndexes;
    const indexes: number[] = [];
    const rows = this.statement(tableIndexesSql).raw().all() as [number, number][];
    for (const [kind, index] of rows) indexes[kind] = index;
    return (this.#tableIndexes = indexes);
  }

  forgetTableIndexes(): void {
    this.#tableIndexes = undefined;
  }

  set tableIndexes(indexes: number[]) {
    this.#tableIndexes = indexes;
  }

  /** `source`: another connection that has the same row, and can be asked sooner. */
  get(kind: Kind, key: string, source: SqliteConnection = this): Row | undefined {
    const cached = this.cache.get(kind, key);
    if (cached !== undefined) return cached ?? undefined;
    const stored = source.statement(getSql).get(kind, key);
    const row = stored === undefined ? undefined : verified(stored);
    if (row === undefined) this.cache.setMissing(kind, key);
    else this.cache.set(row);
    return row;
  }

  range(kind: Kind, from: string, to: string | undefined, limit?: number, isLive = false): Row[] {
    const { sql, parameters } = rangeQuery(kind, from, to, limit, isLive);
    return this.statement(sql)
      .all(...parameters)
      .map(verified);
  }

  live(kind: Kind, from: string, to: string | undefined, limit: number): Row[] {
    const end = to === undefined ? '' : ' AND key < ?';
    return this.statement(`${this.#select('live_rows', kind)} AND key >= ?${end} ORDER BY key LIMIT ?`)
      .all(...[kind, from, to, limit].filter((each) => each !== undefined))
      .map(verified);
  }

  suspectChecks(from: string, limit: number): Row[] {
    return this.statement(
      `${this.#select('suspect_or_session_checks', Kind.check)} AND key >= ? ORDER BY key LIMIT ?`,
    )
      .all(Kind.check, from, limit)
      .map(verified);
  }

  /** See `ReadView.indexed`. */
  indexed(kind: Kind): Row[] {
    return this.statement(this.#select('live_rows_by_ix', kind)).all(kind).map(verified);
  }

  indexedKeys(kind: Kind, { ix, key }: IndexedKey, limit: number): IndexedKey[] {
    const rows = rowsBy('live_rows_by_ix', kind, this.#indexes);
    const sql = `SELECT ix, key FROM ${rows} AND kind = ? AND (ix, key) > (?, ?) ORDER BY ix, key LIMIT ?`;
    return this.statement(sql).all(kind, ix, key, limit) as IndexedKey[];
  }

  /** The beginning of a query whose first parameter is the kind. */
  #select(index: LiveIndexName, kind: Kind): string {
    return `SELECT ${columns} FROM ${rowsBy(index, kind, this.#indexes)} AND kind = ?`;
  }

  byIndex(kind: Kind, ix: string, from: string, limit: number, isLive: boolean): Row[] {
    const liveSql =
      kind === Kind.session
        ? `${this.#select('live_rows_by_ix', kind)} AND ix = ? AND key >= ? ORDER BY key LIMIT ?`
        : livePageByIxSql;
    return this.statement(isLive ? liveSql : pageByIxSql)
      .all(kind, ix, from, limit)
      .map(verified);
  }

  tombstonesAmong(kind: Kind, among: Among, limit: number): readonly Pick<Row, 'key' | 'modifyIndex'>[] {
    if (kind === Kind.session && typeof among === 'string') {
      const newest = `${this.#select('deleted_rows_by_ix', kind)} AND ix = ? ORDER BY modify_index DESC LIMIT ?`;
      return this.statement(newest).all(kind, among, limit) as Row[];
    }
    const { sql, parameters } = tombstonesQuery(kind, among, limit);
    return this.statement(sql).all(...parameters) as Row[];
  }

  rowPages(kind: Kind, to: string | undefined, isLive: boolean): PageReader<ScannedRow> {
    return this.#pages.rowPages(kind, to, isLive);
  }

  keyPages(kind: Kind, to: string | undefined): PageReader<KeyRow> {
    const size = this.#pages.sizeOfKeyPages();
    return (from, limit) => this.#pages.keys(kind, from, to, size, limit);
  }

  statement(sql: string): Statement {
    if (this.#isUnbegun && !sql.startsWith('SELECT')) {
      this.#isUnbegun = false;
      this.statement('BEGIN IMMEDIATE').run();
    }
    let statement = this.#statements.get(sql);
    if (statement === undefined) this.#statements.set(sql, (statement = this.#db.prepare(plannedOnce(sql))));
    return statement;
  }

  /** Another object for the same connection, without snapshots. */
  successor(): SqliteConnection {
    const successor = new SqliteConnection(this.#db, this.#rowsPerPage, this.#indexes);
    successor.tableIndexes = this.tableIndexes.slice();
    return successor;
  }

  /** This object and its snapshots go on with another connection, which shows the same state. */
  moveTo(db: Sql): void {
    this.#db = db;
    this.#statements.clear();
  }
}

function indexesOf(db: Sql): ReadonlySet<string> {
  return new Set(db.prepare("SELECT name FROM sqlite_schema WHERE type = 'index'").pluck().all() as string[]);
}

/**
 * SQLite plans a query anew with each call where a bare parameter bounds a range or is a LIMIT, which takes ten times as long as
 * a short read. A unary plus changes no value, and hides it from the planner.
 */
function plannedOnce(sql: string): string {
  return sql.startsWith('SELECT') ? sql.replaceAll('?', '+?') : sql;
}

/** The highest index of each kind's rows, and of those that were removed. */
const tableIndexesSql = `SELECT kind, max(highest) FROM (
    SELECT kind, max(modify_index) AS highest FROM registers GROUP BY kind
    UNION ALL
    SELECT CAST(replace(name, 'table-index:', '') AS INTEGER), CAST(value AS INTEGER) FROM meta WHERE name LIKE 'table-index:%'
  ) GROUP BY kind`;
