import { accessSync, closeSync, constants, existsSync, fdatasyncSync, openSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import Database from 'better-sqlite3';
import type { Row } from '../../../state/store.ts';
import { addonProblem } from '../../host/addon-problem.ts';
import { checksumOf, DamagedRowError } from './checksum.ts';
import { createLiveIndexesSql } from './live-indexes.ts';
import { columns, isInLiveRange, isNodePart } from './rows.ts';

export interface SqliteOptions {
  /** Path of the database file, or `:memory:` for `-dev`. */
  readonly file: string;
  /** An unpacked archive. It need not outlive a crash, and is not checked here: the caller reads all rows before it relies on any. */
  readonly isArchive?: boolean;
  /** Rows in a page of a scan at most. Default: as many as are read in about a millisecond. */
  readonly rowsPerPage?: number;
  /** The length of SQLite's log, in pages, from which a checkpoint is due. Default: what suits a gateway. */
  readonly checkpointPages?: number;
}

export interface OpenDatabase {
  readonly file: string;
  readonly db: Database.Database;
  /** Keeps other gateways out until it is closed. Undefined: there can be no second connection anyway. */
  readonly lock: Database.Database | undefined;
}

/** Version of the tables below. An older database is migrated, a newer one refused. */
export const schemaVersion = 4;

/** `PRAGMA application_id`: marks the file as Grapevine's ("GRPV"). */
export const applicationId = 0x47525056;

const migrations: readonly string[] = [
  // 0 -> 1
  `CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL) STRICT, WITHOUT ROWID;
   CREATE TABLE registers (
     kind INTEGER NOT NULL,
     key TEXT NOT NULL,
     term INTEGER NOT NULL,
     timeline INTEGER NOT NULL,
     stamp INTEGER NOT NULL,
     born INTEGER NOT NULL,
     origin INTEGER NOT NULL,
     seq INTEGER NOT NULL,
     ix TEXT,
     create_index INTEGER NOT NULL,
     modify_index INTEGER NOT NULL,
     value BLOB,
     PRIMARY KEY (kind, key)
   ) STRICT, WITHOUT ROWID;
   CREATE INDEX registers_by_ix ON registers (kind, ix, key) WHERE ix IS NOT NULL;
   CREATE INDEX registers_by_dot ON registers (origin, seq) WHERE origin > 0;
   CREATE INDEX registers_tombstones ON registers (modify_index) WHERE value IS NULL;`,
  // 1 -> 2: logs of other gateways. Version 1 had one origin only, with ref 1, and had seen all of its log.
  `CREATE TABLE origins (
     ref INTEGER PRIMARY KEY,
     id TEXT NOT NULL UNIQUE,
     node_id TEXT NOT NULL,
     seen TEXT NOT NULL
   ) STRICT;
   INSERT INTO origins (ref, id, node_id, seen)
     SELECT 1, value, coalesce((SELECT value FROM meta WHERE name = 'node-id'), ''), ''
     FROM meta WHERE name = 'origin';
   ${setAsideTable('quarantine')}
   ${setAsideTable('conflicts')}`,
  // 2 -> 3: how many other registers an entry wrote. For older entries that is unknown, and taken to be none.
  'ALTER TABLE registers ADD COLUMN beside INTEGER NOT NULL DEFAULT 0;',
  // 3 -> 4: see `addChecksums`, and `RowView.liveByIndex`.
  `ALTER TABLE registers ADD COLUMN checksum INTEGER;
   CREATE INDEX IF NOT EXISTS live_parts ON registers (kind, key) WHERE ${isInLiveRange};
   CREATE INDEX IF NOT EXISTS live_parts_by_ix ON registers (kind, ix, key) WHERE ${isNodePart} AND value IS NOT NULL;
   CREATE INDEX IF NOT EXISTS deleted_parts_by_ix ON registers (kind, ix, modify_index) WHERE ${isNodePart} AND value IS NULL;`,
];

/** AUTOINCREMENT: an id is never used again, even when the last row was removed. */
function setAsideTable(name: string): string {
  return `CREATE TABLE ${name} (
     id INTEGER PRIMARY KEY AUTOINCREMENT,
     why TEXT NOT NULL,
     at INTEGER NOT NULL,
     zone TEXT NOT NULL,
     zone_term INTEGER NOT NULL,
     origin TEXT NOT NULL,
     seq INTEGER NOT NULL,
     kind INTEGER NOT NULL,
     key TEXT NOT NULL,
     term INTEGER NOT NULL,
     timeline INTEGER NOT NULL,
     stamp INTEGER NOT NULL,
     born INTEGER NOT NULL,
     ix TEXT,
     value BLOB,
     replayed INTEGER NOT NULL
   ) STRICT;
   CREATE INDEX ${name}_by_dot ON ${name} (origin, seq);`;
}

/** The database cannot be used. The message tells the operator why, and what to do. Nothing was changed. */
export class UnusableDatabaseError extends Error {
  override readonly name = 'UnusableDatabaseError';
}

/** Why SQLite does not load on this machine. */
export function sqliteProblem(): string | undefined {
  try {
    withUris(() => new Database(':memory:')).close();
    return undefined;
  } catch (error) {
    return addonProblem("SQLite's addon", error);
  }
}

/**
 * Opens or creates the database, checks that it is Grapevine's and undamaged, and migrates its tables.
 * @throws UnusableDatabaseError for any reason that makes it unusable
 */
export function openDatabase(options: SqliteOptions): OpenDatabase {
  const problem = sqliteProblem();
  if (problem !== undefined) throw new UnusableDatabaseError(problem);
  const { file } = options;
  let db: Database.Database | undefined;
  let lock: Database.Database | undefined;
  const isShared = options.isArchive !== true && file !== ':memory:';
  try {
    expectWritable(file);
    createPrivate(file);
    db = new Database(isShared ? sharedName(file) : file, { timeout: 0 });
    if (!isShared) db.pragma('locking_mode = EXCLUSIVE');
    // Checked before anything is set: the journal mode is stored in the file, which may be another program's.
    const version = readVersion(db, file);
    if (isShared) {
      // Only one gateway may use a data directory. The lock lasts until the process ends, however it ends.
      createPrivate(`${file}-lock`);
      lock = new Database(`${file}-lock`, { timeout: 0 });
      lock.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE');
      flushLog(file);
      // Savepoints spill into temporary files, and no other directory may be writable. This counts for the whole process.
      db.pragma(`temp_store_directory = '${dirname(resolve(file)).replaceAll("'", "''")}'`);
    }
    // First, or the change of the journal mode would flush the whole archive.
    if (options.isArchive === true) db.pragma('synchronous = OFF');
    db.pragma('journal_mode = WAL');
    if (options.isArchive !== true) db.pragma('synchronous = FULL');
    // On macOS a plain fsync leaves the data in the drive's cache. Node's own flushes already go further.
    db.pragma('fullfsync = ON');
    db.pragma('foreign_keys = ON');
    db.pragma('cache_size = -16000');
    if (options.isArchive !== true) expectWhole(db, file);
    migrate(db, version, options.isArchive === true);
    if (options.isArchive !== true) addLiveIndexes(db);
    // A checkpoint on the other thread may take the lock of writers for a moment.
    db.pragma('busy_timeout = 5000');
    return { file, db, lock };
  } catch (error) {
    db?.close();
    lock?.close();
    throw unusable(error, file) ?? error;
  }
}

/**
 * The name under which the threads of this process share a database. With `unix-excl` SQLite keeps all other processes out, and
 * so needs no system call to lock a transaction.
 */
function sharedName(file: string): string {
  return process.platform === 'win32' ? file : `${pathToFileURL(file).href}?vfs=unix-excl`;
}

/** Allows names that are URIs. better-sqlite3 reads this variable once, with the first database of a process. */
function withUris(open: () => Database.Database): Database.Database {
  if (process.env['SQLITE_USE_URI'] !== undefined) return open();
  process.env['SQLITE_USE_URI'] = '1';
  try {
    return open();
  } finally {
    // Checks and handlers are not to inherit it.
    delete process.env['SQLITE_USE_URI'];
  }
}

/**
 * Creates a new file that only its owner may read, whatever the umask: values may be secret. SQLite's log gets the same
 * mode.
 */
function createPrivate(file: string): void {
  if (file === ':memory:' || existsSync(file)) return;
  try {
    closeSync(openSync(file, 'a', 0o600));
  } catch {
    // SQLite will fail for the same reason, and its error is explained to the operator.
  }
}

/** A process that was killed may have left commits in SQLite's log that are not on disk yet. */
function flushLog(file: string): void {
  if (!existsSync(`${file}-wal`)) return;
  const descriptor = openSync(`${file}-wal`, 'r+');
  try {
    fdatasyncSync(descriptor);
  } catch (error) {
    throw asSqliteError(error as NodeJS.ErrnoException);
  } finally {
    closeSync(descriptor);
  }
}

/** As SQLite reports a flush that has failed. */
export function asSqliteError({ code, message }: NodeJS.ErrnoException): Error {
  const isFull = code === 'ENOSPC' || code === 'EDQUOT';
  return Object.assign(new Error(message), { code: isFull ? 'SQLITE_FULL' : 'SQLITE_IOERR_FSYNC' });
}

/** Checked here because SQLite opens a read-only file without an error, and fails at some later statement. */
function expectWritable(file: string): void {
  if (!existsSync(file)) return;
  try {
    accessSync(file, constants.R_OK | constants.W_OK);
  } catch (error) {
    throw new UnusableDatabaseError(`${advice.SQLITE_READONLY} (${(error as Error).message})`);
  }
}

function unusable(error: unknown, file: string): UnusableDatabaseError | undefined {
  if (error instanceof UnusableDatabaseError) return error;
  if ((error as { code?: unknown }).code === 'SQLITE_BUSY') {
    return new UnusableDatabaseError(
      `${file} is in use by another process: stop it, or choose another data_dir`,
    );
  }
  const family = fatalFamily(error);
  if (family === undefined) return undefined;
  return new UnusableDatabaseError(
    `${file}: ${advice[family]} (${(error as { code: string }).code}: ${(error as Error).message})`,
  );
}

/** Answers the version, 0 for a new database. Throws when it is not Grapevine's, or of a newer version. */
function readVersion(db: Database.Database, file: string): number {
  const id = db.pragma('application_id', { simple: true }) as number;
  const version = db.pragma('user_version', { simple: true }) as number;
  const tables = db
    .prepare("SELECT count(*) FROM sqlite_schema WHERE type = 'table'")
    .pluck()
    .get() as number;
  if (id !== applicationId && tables > 0) {
    throw new UnusableDatabaseError(
      `${file} is a SQLite database, but not Grapevine's: choose another data_dir`,
    );
  }
  if (version > schemaVersion) {
    throw new UnusableDatabaseError(
      `${file} was written by a newer Grapevine (data version ${version}, this one knows up to ${schemaVersion}): ` +
        `start that version again, or ${remedyForDamage}. That archive must be from this version or an earlier one`,
    );
  }
  return version;
}

/** A restore would take all gateways back to the archive. */
const remedyForDamage =
  'move the data_dir aside, and start with an empty one and without "bootstrap", which fetches the data from the other gateways (see docs/replace-a-server.md). Only if none has it, restore the last good archive with "grapevine snapshot restore"';

function expectWhole(db: Database.Database, file: string): void {
  const check = db.pragma('quick_check(1)', { simple: true }) as string;
  if (check !== 'ok') {
    throw new UnusableDatabaseError(`${file} is damaged (${check}): ${remedyForDamage}`);
  }
}

/** Rows from before there were checksums are taken to be sound. */
function addChecksums(db: Database.Database): void {
  const page = db.prepare(
    `SELECT ${columns} FROM registers WHERE (kind, key) > (?, ?) ORDER BY kind, key LIMIT 64`,
  );
  const set = db.prepare('UPDATE registers SET checksum = ? WHERE kind = ? AND key = ?');
  for (
    let last: (Pick<Row, 'key'> & { readonly kind: number }) | undefined = { kind: -1, key: '' };
    last !== undefined;
  ) {
    const rows = page.all(last.kind, last.key) as Row[];
    for (const row of rows) set.run(checksumOf(row), row.kind, row.key);
    last = rows.at(-1);
  }
}

function migrate(db: Database.Database, version: number, isArchive: boolean): void {
  // A light agent must be able to start on a full disk.
  if (version === schemaVersion) return;
  db.transaction(() => {
    for (const sql of migrations.slice(version)) db.exec(sql);
    if (version < 4 && !isArchive) addChecksums(db);
    db.pragma(`application_id = ${applicationId}`);
    db.pragma(`user_version = ${schemaVersion}`);
  })();
}

function addLiveIndexes(db: Database.Database): void {
  try {
    db.transaction(() => db.exec(createLiveIndexesSql))();
  } catch (error) {
    // The disk may be full, as in `migrate`. The first write reports that, and the next start tries again.
    const family = fatalFamily(error);
    if (family !== 'SQLITE_FULL' && family !== 'SQLITE_IOERR') throw error;
  }
}

/** SQLite's errors after which a gateway cannot promise durability any more, with advice for the operator. */
const advice = {
  SQLITE_FULL: 'the disk is full: free some space, then start again',
  SQLITE_IOERR:
    'the disk failed to read or write: check the disk, file size limits and the kernel log before starting again',
  SQLITE_CORRUPT: `the database is damaged: ${remedyForDamage}`,
  SQLITE_READONLY: 'the database cannot be written: check ownership, permissions and mount of data_dir',
  SQLITE_NOTADB: 'the file is not a SQLite database: check data_dir',
  SQLITE_CANTOPEN: 'the database cannot be opened: check that data_dir exists and may be written',
  SQLITE_PERM: 'access to the database was denied: check the permissions of data_dir',
} as const;

type FatalFamily = keyof typeof advice;

function fatalFamily(error: unknown): FatalFamily | undefined {
  const code = (error as { code?: unknown } | null)?.code;
  if (typeof code !== 'string') return undefined;
  return (Object.keys(advice) as FatalFamily[]).find(
    (family) => code === family || code.startsWith(`${family}_`),
  );
}

/** The message for the operator when the gateway has to stop after this error; undefined for other errors. */
export function fatalDatabaseError(error: unknown): string | undefined {
  const family = fatalFamily(error);
  if (family === undefined) return undefined;
  if (error instanceof DamagedRowError)
    return `the database is damaged (${error.message}): at its next start the gateway repairs itself from its peers, if it has any`;
  const message = `${advice[family]} (${(error as { code: string }).code})`;
  // A damaged file may have lost acknowledged writes too.
  if (family === 'SQLITE_CORRUPT' || family === 'SQLITE_NOTADB') return message;
  return `${message}. What was acknowledged is on disk; a write that was not answered may or may not be.`;
}
