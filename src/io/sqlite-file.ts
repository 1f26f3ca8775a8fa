import { closeSync, openSync, read } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import Database from 'better-sqlite3';

/** What SQLite tells of its log, in pages; -1 where there is none. */
interface Checkpoint {
  readonly log: number;
  readonly checkpointed: number;
}

/** The length of SQLite's log from which it moves what is there into the file of the database. */
const checkpointPages = 1000;

const copyBytes = 1024 * 1024;

/** How long readers may keep the file frozen, and how often they are looked at. SQLite's log grows meanwhile. */
const [readersMsMax, readersCheckMs] = [120_000, 20];

/** A second connection, which shows one state whatever is committed later. */
export interface FrozenDatabase {
  readonly db: Database.Database;
  /** Closes it as soon as nobody reads it any more. Who takes too long gets an error. */
  closeOnce(isUnused: () => boolean): void;
}

/** The file of an open database, for those who read it beside its connection. */
export class SqliteFile {
  readonly #db: Database.Database;
  /** Stays open as long as the database: a process that closes any descriptor of a file loses its lock on that file. */
  #descriptor: number | undefined;
  /** Set while the file is frozen. */
  #thawed: Promise<void> | undefined;

  constructor(db: Database.Database) {
    this.#db = db;
  }

  /**
   * Puts all that is committed into the file, and keeps the file so: later commits stay in SQLite's log. Answers how to thaw it.
   * Undefined: the state is in memory, or the file is frozen at an earlier state.
   */
  #freeze(): (() => void) | undefined {
    if (this.#thawed !== undefined) return undefined;
    const db = this.#db;
    const [{ log, checkpointed }] = db.pragma('wal_checkpoint(PASSIVE)') as readonly [Checkpoint];
    if (log < 0 || log !== checkpointed) return undefined;
    db.pragma('wal_autocheckpoint = 0');
    let resolve: () => void;
    this.#thawed = new Promise((done) => (resolve = done));
    return () => {
      if (db.open) db.pragma(`wal_autocheckpoint = ${checkpointPages}`);
      this.#thawed = undefined;
      resolve();
    };
  }

  /** Undefined: the file cannot be frozen now, or not be opened. */
  openFrozen(): FrozenDatabase | undefined {
    const thaw = this.#freeze();
    if (thaw === undefined) return undefined;
    let db: Database.Database;
    try {
      // Of an immutable database SQLite reads the file alone: it takes no lock, and does not look at the log.
      db = new Database(`${pathToFileURL(this.#db.name).href}?immutable=1`, { readonly: true });
    } catch {
      thaw();
      return undefined;
    }
    const closeOnce = (isUnused: () => boolean, leftMs = readersMsMax): void => {
      if (!isUnused() && leftMs > 0 && this.#db.open) {
        setTimeout(() => closeOnce(isUnused, leftMs - readersCheckMs), readersCheckMs).unref();
        return;
      }
      db.close();
      thaw();
    };
    return { db, closeOnce };
  }

  /** Copies the database while it is in use. The copy has all that was committed before the call. */
  async copy(to: string): Promise<void> {
    while (this.#thawed !== undefined) await this.#thawed;
    const thaw = this.#freeze();
    if (thaw === undefined) await this.#db.backup(to);
    else await writeFile(to, this.#chunks(), { mode: 0o600 }).finally(thaw);
  }

  /** Closes the database. */
  close(): void {
    this.#db.close();
    if (this.#descriptor !== undefined) closeSync(this.#descriptor);
    this.#descriptor = undefined;
  }

  /** Each chunk is overwritten by the next one. */
  async *#chunks(): AsyncIterable<Uint8Array> {
    const chunk = Buffer.allocUnsafe(copyBytes);
    for (let at = 0; this.#db.open;) {
      this.#descriptor ??= openSync(this.#db.name, 'r');
      const { bytesRead } = await promisify(read)(this.#descriptor, chunk, 0, copyBytes, at);
      if (bytesRead === 0 && this.#db.open) return;
      at += bytesRead;
      yield chunk.subarray(0, bytesRead);
    }
    throw new Error('the gateway stopped while its database was copied');
  }
}
