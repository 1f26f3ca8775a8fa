import { assert, must } from '../../../kernel/assert.ts';
import type { Kind } from '../../../state/kinds.ts';
import type { OriginId } from '../../../crdt/log-entry.ts';
import type {
  Among,
  Disk,
  KeyRange,
  KeyRecorder,
  NodePart,
  OriginRow,
  Row,
  SetAside,
  SetAsideTable,
  SlicedTransaction,
  Snapshot,
  Store,
  IndexedKey,
} from '../../../state/store.ts';
import { KeyRecorders } from '../key-recorders.ts';
import { RegisterMap } from '../register-map.ts';
import type { StoreSnapshot } from '../snapshot.ts';
import type { Sql, Statement } from './sql.ts';
import { verified } from './checksum.ts';
import { damagedRows, keepSoundRows } from './damage.ts';
import { SqliteConnection } from './connection.ts';
import { SqliteFile } from './file.ts';
import { byIx, columns, offHeap, pageBytes, pagesPerWrite, putParameters, putSql } from './rows.ts';
import { SqliteSideTables } from './side-tables.ts';
import { SqliteSliced } from './sliced.ts';
import { openDatabase, type SqliteOptions } from './open.ts';
import { countPrefixes, prefixSizeSql } from './prefix-sizes.ts';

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
  /** Whether it has written anything but by `withoutFlush`. */
  #needsFlush = false;
  readonly #sideTables = new SqliteSideTables((sql) => this.#statement(sql));
  readonly #recorders = new KeyRecorders();

  constructor(options: SqliteOptions) {
    const open = openDatabase(options);
    this.#db = open.db;
    this.#file = new SqliteFile(open, options.checkpointPages);
    this.#connection = new SqliteConnection(open.db, options.rowsPerPage);
    // Finding them reads all rows at once, and a restore uses no index of an archive.
    if (options.isArchive === true) this.#connection.tableIndexes = [];
    const { disk } = this.#file;
    this.disk = disk && {
      transact: (work, done) => this.#transactInBackground(work, done),
      isBusy: () => disk.isBusy,
      whenIdle: (call) => disk.whenIdle(call),
      hurry: () => disk.hurry(),
    };
  }

  get(kind: Kind, key: string): Row | undefined {
    if (this.#flushed !== undefined) return this.#flushed.get(kind, key);
    return this.#unwritten.get(kind, key) ?? this.#connection.get(kind, key, this.#readerFrom(kind, key));
  }

  range(kind: Kind, from: string, to: string | undefined, limit?: number): Iterable<Row> {
    if (this.#flushed !== undefined) return [...this.#flushed.range(kind, from, to, limit)];
    const reader = this.#readerFrom(kind, from);
    if (reader === undefined) this.#write();
    return (reader ?? this.#connection).range(kind, from, to, limit);
  }

  live(kind: Kind, from = '', to?: string): Iterable<Row> {
    if (this.#flushed !== undefined) return [...this.#flushed.live(kind, from, to)];
    const reader = this.#readerFrom(kind, from);
    if (reader === undefined) this.#write();
    return (reader ?? this.#connection).live(kind, from, to, -1);
  }

  snapshot(range?: KeyRange): Snapshot {
    return this.#connection.snapshots.take(range);
  }

  snapshotAt(index: number, from: string, to: string | undefined): Snapshot | undefined {
    return this.#connection.snapshots.takeAt(index, from, to);
  }

  recordKeys(kind: Kind): KeyRecorder {
    // The recorder would miss what that transaction has written so far.
    this.#hurry?.();
    return this.#recorders.open(kind, this.#flushed?.writtenKeys(kind));
  }

  byIndex(kind: Kind, ix: string): Iterable<Row> {
    if (this.#flushed !== undefined) return [...this.#flushed.byIndex(kind, ix)];
    const sql = `SELECT ${columns} FROM ${byIx} WHERE kind = ? AND ix = ? ORDER BY key`;
    return this.#afterWrites(sql).all(kind, ix).map(verified);
  }

  liveByIndex(kind: NodePart | typeof Kind.session, ix: string): Iterable<Row> {
    if (this.#flushed !== undefined) return [...this.#flushed.liveByIndex(kind, ix)];
    this.#write();
    return this.#connection.byIndex(kind, ix, '', -1, true);
  }

  liveRange(kind: NodePart, from: string, to: string | undefined): Iterable<Row> {
    if (this.#flushed !== undefined) return [...this.#flushed.liveRange(kind, from, to)];
    const reader = this.#readerFrom(kind, from);
    if (reader === undefined) this.#write();
    return (reader ?? this.#connection).range(kind, from, to, undefined, true);
  }

  suspectChecks(): Iterable<Row> {
    if (this.#flushed !== undefined) return [...this.#flushed.suspectChecks()];
    this.#write();
    return this.#connection.suspectChecks('', -1);
  }

  deletedIndex(kind: NodePart | typeof Kind.session, among: Among): number {
    if (this.#flushed !== undefined) return this.#flushed.deletedIndex(kind, among);
    this.#write();
    return this.#connection.tombstonesAmong(kind, among, 1)[0]?.modifyIndex ?? 0;
  }

  keysByIndex(kind: Kind, ix: string): readonly string[] {
    if (this.#flushed !== undefined) return [...this.#flushed.byIndex(kind, ix)].map(({ key }) => key);
    const sql = `SELECT key FROM ${byIx} WHERE kind = ? AND ix = ? ORDER BY key`;
    return this.#afterWrites(sql).pluck().all(kind, ix) as string[];
  }

  tombstones(belowIndex: number, limit: number): readonly { readonly kind: Kind; readonly key: string }[] {
    const sql =
      'SELECT kind, key FROM registers WHERE value IS NULL AND modify_index < ? ORDER BY modify_index LIMIT ?';
    return this.#afterWrites(sql).all(belowIndex, limit) as { kind: Kind; key: string }[];
  }

  tombstoneCount(belowIndex = Number.MAX_SAFE_INTEGER): number {
    const sql = 'SELECT count(*) FROM registers WHERE value IS NULL AND modify_index < ?';
    return this.#afterWrites(sql).pluck().get(belowIndex) as number;
  }

  indexedKeys(kind: Kind, after: IndexedKey, limit: number): readonly IndexedKey[] {
    this.#write();
    return this.#connection.indexedKeys(kind, after, limit);
  }

  indexed(kind: Kind): Iterable<Row> {
    this.#write();
    const present = this.#connection.indexed(kind);
    return this.#flushed?.indexed(kind, present) ?? present;
  }

  tableIndex(kind: Kind): number {
    return (this.#flushed ?? this.#connection).tableIndexes[kind] ?? 0;
  }

  highestIndex(): number {
    return Math.max(0, ...Object.values((this.#flushed ?? this.#connection).tableIndexes));
  }

  kinds(): readonly Kind[] {
    return Object.keys((this.#flushed ?? this.#connection).tableIndexes).map(Number) as Kind[];
  }

  headSeq(origin: number): number {
    // `origin > 0` lets SQLite use its index by dots.
    const sql = 'SELECT max(seq) FROM registers WHERE origin = ? AND origin > 0';
    const existing = this.#afterWrites(sql).pluck().get(origin) as number | null;
    return Math.max(existing ?? 0, Number(this.getMeta(`head-seq:${origin}`) ?? 0));
  }

  *byDots(origin: number, fromSeq: number, toSeq: number): Iterable<Row> {
    const sql = `SELECT ${columns} FROM registers WHERE origin = ? AND seq BETWEEN ? AND ? AND origin > 0 ORDER BY seq DESC`;
    for (const row of this.#afterWrites(sql).iterate(origin, fromSeq, toSeq)) yield verified(row);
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
    this.#finishEarlierCommits();
    this.#connection.begin();
    const value = this.#commit(work);
    if (this.#pages === 0) return value;
    this.#file.disk?.flush();
    this.#file.checkpointIfDue(this.#pages);
    return value;
  }

  #transactInBackground(work: () => void, done: (error: unknown) => void): boolean {
    const disk = must(this.#file.disk);
    // The snapshot must not be taken while an earlier commit is hidden, or it would hide that one, too.
    this.#finishEarlierCommits();
    const { snapshots } = this.#connection;
    const before = snapshots.take();
    try {
      this.#connection.beginLazily();
      this.#commit(work);
    } finally {
      // Nothing else is written until the flush ends, so the snapshot stays right.
      before.close();
    }
    if (!this.#needsFlush) {
      if (this.#pages > 0) this.#file.checkpointIfDue(this.#pages);
      return false;
    }
    snapshots.flushed = before;
    disk.startFlush(() => {
      if (disk.error === undefined) snapshots.flushed = undefined;
      done(disk.error);
      this.#file.checkpointIfDue(this.#pages);
    });
    return true;
  }

  #finishEarlierCommits(): void {
    assert(!this.#connection.inTransaction, 'transactions do not nest');
    this.#hurry?.();
    this.disk?.hurry();
  }

  #commit<T>(work: () => T): T {
    this.#pages = 0;
    this.#needsFlush = false;
    try {
      const value = work();
      this.#write();
      this.#connection.commit();
      return value;
    } catch (error) {
      this.#rollBack();
      throw error;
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
    const endInCache = this.#connection.cache.savepoint();
    return (keep) => {
      endInCache(keep);
      // On a full or failing disk SQLite has already rolled back the whole transaction, and its error must be thrown
      // on.
      if (!keep) this.#unwritten = new RegisterMap();
      if (!this.#connection.isAborted) {
        if (!keep) {
          this.#statement('ROLLBACK TO attempt').run();
          this.#connection.tableIndexes = tableIndexes;
        }
        this.#statement('RELEASE attempt').run();
      }
    };
  }

  withoutFlush(work: () => boolean): void {
    const before = this.#needsFlush;
    if (work()) this.#needsFlush = before;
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
    this.#statement('DELETE FROM meta WHERE name IN (?, ?)').run(`head-seq:${ref}`, `collected-seq:${ref}`);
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

  /** Removes all quarantined records, and sets how many there ever were. */
  emptyQuarantine(ever: number): void {
    this.#beginWrite();
    this.#sideTables.emptyQuarantine(ever);
  }

  /** Reads all rows, and returns those that do not fit their checksums. */
  damagedRows(): readonly Row[] {
    return damagedRows(this.#db);
  }

  /** To be called before anything else reads registers. */
  removeDamagedRows(): void {
    this.#beginWrite();
    // With a trigger, SQLite would delete row by row, and could not find one with a damaged key.
    countPrefixes(this.#db, []);
    keepSoundRows(this.#db);
    this.#connection.forgetTableIndexes();
  }

  /** From now on `bytesBelow` knows these prefixes, and no others. It reads all their keys. */
  countPrefixes(prefixes: readonly string[]): void {
    // The count needs no flush: each start repeats it.
    this.transact(() => countPrefixes(this.#db, prefixes));
  }

  /** The size of the live keys below a counted prefix. */
  bytesBelow(prefix: string): number {
    return this.#afterWrites(prefixSizeSql).pluck().get(prefix) as number;
  }

  /** The pages of the database that are in use, and those that are free. */
  size(): { readonly usedBytes: number; readonly freeBytes: number } {
    const bytes = (name: string): number =>
      pageBytes * (this.#db.prepare(`PRAGMA ${name}`).pluck().get() as number);
    const freeBytes = bytes('freelist_count');
    return { usedBytes: bytes('page_count') - freeBytes, freeBytes };
  }

  /** Copies the database as it is now to a file, while it is in use. Resolves when the copy is complete. */
  backup(file: string): Promise<void> {
    return this.#file.copy(file);
  }

  /** Removes all that was deleted or overwritten so far from the files of the database. It reads them whole. */
  eraseDeleted(): Promise<void> {
    return this.#file.eraseDeleted();
  }

  close(): void {
    this.#file.close();
  }

  /** Set while the last commit is not on disk: the state before it, which all reads of registers show. */
  get #flushed(): StoreSnapshot | undefined {
    return this.#connection.snapshots.flushed;
  }

  #beginWrite(): void {
    assert(this.#connection.inTransaction, 'writes need a transaction');
    this.#pages += pagesPerWrite;
    this.#needsFlush = true;
  }

  #beginWriteOf(kind: Kind, key: string): void {
    this.#beginWrite();
    this.#recorders.written(kind, key);
    this.#connection.cache.beforeWrite(kind, key);
    this.#connection.snapshots.beforeWrite(kind, key, () => this.get(kind, key));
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

  /** In a slice: the connection that shows the state before it, if nothing was written from this key on. */
  #readerFrom(kind: Kind, key: string): SqliteConnection | undefined {
    return this.#sliced?.isUnwrittenFrom(kind, key) === true ? this.#sliced.reader : undefined;
  }

  #statement(sql: string): Statement {
    return this.#connection.statement(sql);
  }
}
