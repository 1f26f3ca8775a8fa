import { accessSync, closeSync, constants, existsSync, fdatasyncSync, openSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import Database from 'better-sqlite3';
import { addonProblem } from '../../host/addon-problem.ts';
import { advice, asSqliteError, remedyForDamage, unusable, UnusableDatabaseError } from './errors.ts';
import { addLiveIndexes, migrate, readVersion } from './schema.ts';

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

/** Checked here because SQLite opens a read-only file without an error, and fails at some later statement. */
function expectWritable(file: string): void {
  if (!existsSync(file)) return;
  try {
    accessSync(file, constants.R_OK | constants.W_OK);
  } catch (error) {
    throw new UnusableDatabaseError(`${advice.SQLITE_READONLY} (${(error as Error).message})`);
  }
}

function expectWhole(db: Database.Database, file: string): void {
  const check = db.pragma('quick_check(1)', { simple: true }) as string;
  if (check !== 'ok') {
    throw new UnusableDatabaseError(`${file} is damaged (${check}): ${remedyForDamage}`);
  }
}
