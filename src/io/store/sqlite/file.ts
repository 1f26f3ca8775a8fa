import { closeSync, fdatasync, fstatSync, openSync, read, statSync } from 'node:fs';
import { open as openFile } from 'node:fs/promises';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import Database from 'better-sqlite3';
import { must } from '../../../kernel/assert.ts';
import type { Sql } from './sql.ts';
import { SqliteDisk } from './disk.ts';
import { eraseUnusedBytes } from './erase.ts';
import { freePagesOf, type ReadAt } from './free-pages.ts';
import type { OpenDatabase } from './open.ts';
import { SqliteThread } from './thread.ts';

const copyBytes = 1024 * 1024;

/** How long readers may keep an earlier state. SQLite's log grows meanwhile. */
const readersMsMax = 120_000;

const pollMs = 20;

/** An erasure lets the event loop go on after so many pages, and flushes after so many, so that commits do not wait behind it. */
const [erasedPagesPerTurn, erasedPagesPerFlush] = [64, 4096];

const stoppedText = 'the gateway has stopped';

/** Between two steps by which a long log is shortened. */
const shorteningMs = 1000;

/** The connections of a sliced transaction. */
export interface SlicedConnections {
  /** Shows the present state, whatever is committed later. */
  readonly snapshot: Sql;
  readonly thread: SqliteThread;
  /** Puts on disk what the store's own connection has committed. The thread flushes by itself. */
  flush(): void;
  /** The transaction has ended. The snapshot is closed once nobody reads it. Who takes too long gets an error. */
  release(isUnused: () => boolean): void;
}

/** The file of an open database, for those who use it beside its connection. */
export class SqliteFile {
  /** Undefined: the state is in memory, or need not outlive a crash. */
  readonly disk: SqliteDisk | undefined;
  readonly #open: OpenDatabase;
  readonly #snapshots = new Set<Database.Database>();
  /** Stays open as long as the database: a process that closes any descriptor of a file loses its lock on that file. */
  #descriptor: number | undefined;
  #thread: SqliteThread | undefined;
  /** Copies and sliced transactions. While there are any, commits stay in SQLite's log. */
  #users = 0;
  #isFlushing = false;
  /** The next look at a checkpoint, or at a log that is being shortened. */
  #timer: NodeJS.Timeout | undefined;

  constructor(open: OpenDatabase, checkpointPages?: number) {
    this.#open = open;
    if (open.file !== ':memory:') this.#descriptor = openSync(open.file, 'r+');
    if (open.lock !== undefined) this.disk = new SqliteDisk(open, checkpointPages);
  }

  /** Call it when a commit of about this many pages is on disk. */
  checkpointIfDue(pages: number): void {
    if (!this.#isInUse && this.disk?.isBusy === false && this.disk.isLogLong(pages))
      this.disk.startCheckpoint(() => this.#shortenLog());
  }

  /** Undefined: the state is in memory, or the file cannot be opened now. */
  openSliced(): SlicedConnections | undefined {
    const snapshot = this.#openSnapshot();
    if (snapshot === undefined) return undefined;
    this.#use();
    this.#snapshots.add(snapshot);
    const release = (isUnused: () => boolean, leftMs = readersMsMax): void => {
      if (!isUnused() && leftMs > 0 && snapshot.open) {
        setTimeout(() => release(isUnused, leftMs - pollMs), pollMs).unref();
        return;
      }
      snapshot.close();
      this.#snapshots.delete(snapshot);
      this.#endUse();
    };
    const flush = (): void => must(this.disk).flush();
    return { snapshot, flush, thread: (this.#thread ??= new SqliteThread(snapshot.name)), release };
  }

  /** Copies the database while it is in use. The copy has all that was committed before the call. */
  async copy(to: string): Promise<void> {
    const { disk } = this;
    if (disk === undefined) {
      await this.#open.db.backup(to);
      return;
    }
    while (this.#open.db.open && !(await this.#useWhole(disk))) await sleep(pollMs);
    await this.#copyUsedPages(to).finally(() => this.#endUse());
  }

  /**
   * Removes what was deleted or overwritten before the call from the file and from the log, while the database is in use.
   *
   * 1. The file is erased in steps. Commits stay in the log meanwhile, and their pages may have copies of the old bytes.
   * 2. A checkpoint moves those pages into the file. They are erased before the next commit, and SQLite forgets its cached pages.
   */
  async eraseDeleted(): Promise<void> {
    const { disk } = this;
    if (disk === undefined) return;
    while (!(await this.#useWhole(disk, () => disk.emptyLog()))) await sleep(pollMs);
    try {
      await this.#eraseFile();
      while (!(await this.#eraseLoggedPages(disk))) await sleep(pollMs);
      await promisify(fdatasync)(this.#openDescriptor);
    } finally {
      this.#endUse();
    }
  }

  /** Closes the database. After a failed flush it throws instead: SQLite would delete its log, which the next start needs. */
  close(): void {
    this.#thread?.close();
    for (const snapshot of this.#snapshots) snapshot.close();
    if (this.#descriptor === undefined) return void this.#open.db.close();
    this.disk?.hurry();
    clearTimeout(this.#timer);
    this.#open.db.close();
    this.#open.lock?.close();
    this.disk?.close();
    closeSync(this.#descriptor);
    this.#descriptor = undefined;
  }

  /** Moves all commits into the file, and keeps later ones out of it. Returns false while others use the file. */
  #useWhole(disk: SqliteDisk, first?: () => void): Promise<boolean> {
    return this.#checkpointThen(disk, () => {
      if (this.#isInUse) return undefined;
      return () => {
        first?.();
        this.#use();
      };
    });
  }

  /** `prepare` runs before a checkpoint, and its result after it, with no commit in between. Without a result nothing is done. */
  #checkpointThen(disk: SqliteDisk, prepare: () => (() => void) | undefined): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const orReject = (work: () => void) => (): void => {
        try {
          if (disk.error !== undefined) throw disk.error;
          if (!this.#open.db.open) throw new Error(stoppedText);
          work();
        } catch (error) {
          reject(error);
        }
      };
      disk.whenIdle(
        orReject(() => {
          const finish = prepare();
          if (finish === undefined) return resolve(false);
          disk.startCheckpoint(
            orReject(() => {
              finish();
              resolve(true);
            }),
          );
        }),
      );
    });
  }

  async #eraseFile(): Promise<void> {
    const steps = eraseUnusedBytes(this.#openDescriptor);
    for (let pages = 1; this.#open.db.open && steps.next().done !== true; pages++) {
      if (pages % erasedPagesPerFlush === 0) await promisify(fdatasync)(this.#openDescriptor);
      else if (pages % erasedPagesPerTurn === 0) await nextTurn();
    }
  }

  /** Returns false while others use the file, too. */
  #eraseLoggedPages(disk: SqliteDisk): Promise<boolean> {
    return this.#checkpointThen(disk, () => {
      if (this.#users > 1) return undefined;
      const pages = disk.loggedPages();
      return () => {
        disk.emptyLog();
        Array.from(eraseUnusedBytes(this.#openDescriptor, pages));
        this.#open.db.pragma('shrink_memory');
      };
    });
  }

  get #openDescriptor(): number {
    if (this.#descriptor === undefined) throw new Error(stoppedText);
    return this.#descriptor;
  }

  #openSnapshot(): Database.Database | undefined {
    if (this.#open.lock === undefined) return undefined;
    let snapshot: Database.Database | undefined;
    try {
      // Somebody has replaced the file, and the gateway will stop for it. The other file must not get this one's log.
      if (statSync(this.#open.file).ino !== fstatSync(must(this.#descriptor)).ino) return undefined;
      // Not read-only: such a connection would give up the lock that the process has on the file.
      snapshot = new Database(this.#open.db.name, { fileMustExist: true });
      return snapshot.exec('PRAGMA cache_size = -4000; BEGIN; SELECT 1 FROM meta LIMIT 1');
    } catch {
      snapshot?.close();
      return undefined;
    }
  }

  get #isInUse(): boolean {
    return this.#users > 0 || this.#thread !== undefined;
  }

  #use(): void {
    clearTimeout(this.#timer);
    this.#users += 1;
  }

  #endUse(): void {
    this.#users -= 1;
    if (this.#users > 0 || !this.#open.db.open) return;
    this.#thread?.startCheckpoint(must(this.#descriptor));
    this.#afterCheckpoint();
  }

  #afterCheckpoint(): void {
    if (this.#thread?.isBusy === true) {
      this.#flush();
      this.#timer = setTimeout(() => this.#afterCheckpoint(), pollMs).unref();
      return;
    }
    this.#thread?.close();
    this.#thread = undefined;
    this.#shortenLog();
  }

  /** Sends to the disk what a checkpoint has written so far. Else it all goes at the end, and commits wait behind it. */
  #flush(): void {
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    // SQLite's own flush reports a failing disk.
    fdatasync(must(this.#descriptor), () => (this.#isFlushing = false));
  }

  #shortenLog(): void {
    clearTimeout(this.#timer);
    if (this.disk?.shortenLog() !== true) return;
    this.#timer = setTimeout(() => this.#shortenLog(), shorteningMs).unref();
  }

  /** Free pages become holes, so the copy takes no more room than the data, however much was deleted. */
  async #copyUsedPages(to: string): Promise<void> {
    const chunk = Buffer.allocUnsafe(copyBytes);
    const readAt: ReadAt = async (offset, bytes) => {
      const { db } = this.#open;
      const done = db.open && (await promisify(read)(must(this.#descriptor), chunk, 0, bytes, offset));
      if (!done || !db.open) throw new Error('the gateway stopped while its database was copied');
      return chunk.subarray(0, done.bytesRead);
    };
    const fileBytes = fstatSync(must(this.#descriptor)).size;
    const { pageBytes, isFree } = await freePagesOf(readAt, fileBytes);
    const copy = await openFile(to, 'w', 0o600);
    try {
      await copy.truncate(fileBytes);
      for (let page = 1; page < isFree.length;) {
        const offset = (page - 1) * pageBytes;
        let bytes = 0;
        for (; isFree[page] === 0 && bytes < copyBytes; page++) bytes += pageBytes;
        if (bytes === 0) page += 1;
        else {
          const run = await readAt(offset, bytes);
          const { bytesWritten } = await copy.write(run, 0, run.length, offset);
          if (bytesWritten < run.length) throw new Error(`no space is left for ${to}`);
        }
      }
    } finally {
      await copy.close();
    }
  }
}
