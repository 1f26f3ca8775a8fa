import { closeSync, fdatasync, fdatasyncSync, fstatSync, ftruncateSync, openSync, readSync } from 'node:fs';
import type Database from 'better-sqlite3';
import { must } from '../../../kernel/assert.ts';
import { pageBytes } from './rows.ts';
import { asSqliteError } from './errors.ts';
import { schemaVersion } from './schema.ts';
import type { OpenDatabase } from './open.ts';

/** The length of SQLite's log, in pages, at which it is moved into the database. That stalls the event loop for 3 ms at most. */
const checkpointPagesDefault = 600;

/** No commit can begin during the three flushes of a checkpoint. So after a flush this slow, the log may grow so many times as long. */
const [slowFlushMs, slowDiskFactor] = [250, 20];

/** To ask SQLite for that length costs as much as a write. So it is asked after about this many pages. */
const unmeasuredPagesMax = 64;

/** After a huge commit, such as a restore, the file of the log is shortened to this. */
const logBytesMax = 64 * 1024 * 1024;

/** It is shortened by so much at a time: the system takes about a millisecond to free each MiB. */
const shorteningBytes = 4 * 1024 * 1024;

/** The log has a header, and then a frame for each page that a commit has written (https://sqlite.org/fileformat2.html#walformat). */
const frameOffset = (frame: number): number => 32 + frame * (24 + pageBytes);

/** What SQLite tells of its log, in pages. */
interface LogState {
  readonly log: number;
  readonly checkpointed: number;
}

/** The system tells each descriptor of a failed write once. So a flush that overtakes another must not use the same one. */
interface Descriptors {
  readonly now: number;
  readonly background: number;
}

/** Work that yields each file that must be on disk before it goes on. */
type Job = Generator<Descriptors, void, void>;

/**
 * Puts commits on disk, and moves SQLite's log into the database, while the event loop goes on. SQLite would wait for the disk on
 * this thread. So it only writes here (`synchronous=NORMAL`), and the flushes run in Node's thread pool.
 *
 * No transaction may begin while the disk is busy. After the first error all calls throw it.
 */
export class SqliteDisk {
  readonly #db: Database.Database;
  readonly #logState: Database.Statement<[], LogState>;
  readonly #database: Descriptors;
  readonly #log: Descriptors;
  #running: { readonly job: Job; readonly done: () => void; awaited?: Descriptors } | undefined;
  #whenIdle: (() => void)[] = [];
  #isInPool = false;
  readonly #checkpointPages: number;
  #unmeasuredPages = 0;
  #isSlow = false;
  #error: unknown;

  constructor({ db, file }: OpenDatabase, checkpointPages = checkpointPagesDefault) {
    this.#checkpointPages = checkpointPages;
    this.#db = db;
    this.#database = descriptorsOf(file);
    this.#log = descriptorsOf(`${file}-wal`);
    this.#logState = db.prepare('PRAGMA wal_checkpoint(NOOP)');
    db.exec('PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 0');
  }

  get isBusy(): boolean {
    return this.#running !== undefined;
  }

  /** What has failed, if anything. */
  get error(): unknown {
    return this.#error;
  }

  /** Whether a checkpoint is due, after a commit of about this many pages. */
  isLogLong(pages: number): boolean {
    this.#unmeasuredPages += pages;
    if (this.#unmeasuredPages < unmeasuredPagesMax) return false;
    this.#unmeasuredPages = 0;
    return (this.#logState.get()?.log ?? 0) >= this.#checkpointPages * (this.#isSlow ? slowDiskFactor : 1);
  }

  /** Puts all commits on disk, and waits for that. */
  flush(): void {
    this.#flush(this.#log);
    this.hurry();
  }

  /** Puts all commits on disk. `done` is also called if that fails. */
  startFlush(done: () => void): void {
    this.#start(this.#flushLog(), done);
  }

  /** Moves all commits into the file of the database. No other connection may be open. `done` is also called if that fails. */
  startCheckpoint(done: () => void = () => undefined): void {
    this.#start(this.#checkpoint(), done);
  }

  /**
   * Cuts some unused space off the file of the log. Returns whether that is still too long. No other connection may be writing.
   * SQLite's `journal_size_limit` would cut before the header of a new log is on disk, and could leave a part of the old log.
   */
  shortenLog(): boolean {
    const { size } = fstatSync(this.#log.now);
    if (size <= logBytesMax || this.#error !== undefined) return false;
    const bytes = Math.max(size - shorteningBytes, logBytesMax);
    const usedBytesMax = 2 * pageBytes * (this.#logState.get()?.log ?? Infinity);
    try {
      if (!this.isBusy && usedBytesMax < bytes) ftruncateSync(this.#log.now, bytes);
    } catch (error) {
      this.#error = asSqliteError(error as NodeJS.ErrnoException);
    }
    return true;
  }

  /** The numbers of the pages that are in the log. */
  loggedPages(): ReadonlySet<number> {
    const [pages, number] = [new Set<number>(), Buffer.alloc(4)];
    for (let frame = must(this.#logState.get()).log - 1; frame >= 0; frame--) {
      readSync(this.#log.now, number, 0, 4, frameOffset(frame));
      pages.add(number.readUInt32BE());
    }
    return pages;
  }

  /**
   * Cuts the frames of earlier logs off the file of the log. Call it at the end of a checkpoint.
   * @throws unless that checkpoint has moved all commits into the file of the database
   */
  emptyLog(): void {
    if (this.#error !== undefined) throw this.#error;
    // A complete checkpoint leaves its own commit of one page.
    if (this.#logState.get()?.log !== 1) throw new Error("a reader still uses SQLite's log");
    ftruncateSync(this.#log.now, frameOffset(1));
  }

  /** Calls once, when the disk is no longer busy. */
  whenIdle(call: () => void): void {
    if (this.isBusy) this.#whenIdle.push(call);
    else call();
  }

  /** Waits on this thread until the disk is no longer busy. @throws what has failed, now or earlier */
  hurry(): void {
    while (this.#running?.awaited !== undefined) {
      this.#flush(this.#running.awaited);
      this.#goOn(false);
    }
    if (this.#error !== undefined) throw this.#error;
  }

  /** Call it after the database is closed: a process that closes any descriptor of a file loses its lock on that file. */
  close(): void {
    for (const { now, background } of [this.#database, this.#log]) {
      closeSync(now);
      closeSync(background);
    }
  }

  *#flushLog(): Job {
    yield this.#log;
  }

  /** The flushes of SQLite's own checkpoint, in its order. */
  *#checkpoint(): Job {
    yield this.#log;
    const [{ log, checkpointed }] = this.#unflushed('wal_checkpoint(PASSIVE)') as readonly [LogState];
    yield this.#database;
    if (checkpointed < log) return;
    // The next commit begins the log anew. If only a part of it reached the disk, the first pages of the old log could pass for
    // all of it, and would undo later commits. SQLite prevents that by flushing the new header first. A commit of one page needs no
    // such flush: it leaves either the whole old log or nothing of it.
    this.#unflushed(`user_version = ${schemaVersion}`);
    yield this.#log;
  }

  #unflushed(pragma: string): unknown {
    this.#db.exec('PRAGMA synchronous = OFF');
    try {
      return this.#db.pragma(pragma);
    } finally {
      this.#db.exec('PRAGMA synchronous = NORMAL');
    }
  }

  #start(job: Job, done: () => void): void {
    this.#running = { job, done };
    this.#goOn(true);
  }

  /** Runs the job up to its next flush, or ends it. */
  #goOn(inBackground: boolean): void {
    const running = this.#running;
    if (running === undefined) return;
    const awaited = this.#nextFile(running.job);
    if (awaited === undefined) {
      this.#running = undefined;
      running.done();
      for (const call of this.#whenIdle.splice(0)) this.whenIdle(call);
      return;
    }
    running.awaited = awaited;
    if (inBackground) this.#flushInPool();
  }

  /** One at a time: of two flushes by the same descriptor, only one would hear of an error. */
  #flushInPool(): void {
    const running = this.#running;
    if (this.#isInPool || running?.awaited === undefined) return;
    this.#isInPool = true;
    const beganMs = performance.now();
    fdatasync(running.awaited.background, (error) => {
      this.#isInPool = false;
      this.#isSlow = performance.now() - beganMs >= slowFlushMs;
      if (error !== null) this.#error ??= asSqliteError(error);
      // Else `hurry` has overtaken it.
      if (this.#running === running) this.#goOn(true);
      else this.#flushInPool();
    });
  }

  #nextFile(job: Job): Descriptors | undefined {
    try {
      const step = this.#error === undefined ? job.next() : undefined;
      return step?.done === false ? step.value : undefined;
    } catch (error) {
      this.#error = error;
      return undefined;
    }
  }

  #flush({ now }: Descriptors): void {
    try {
      fdatasyncSync(now);
    } catch (error) {
      this.#error ??= asSqliteError(error as NodeJS.ErrnoException);
    }
  }
}

function descriptorsOf(file: string): Descriptors {
  return { now: openSync(file, 'r+'), background: openSync(file, 'r+') };
}
