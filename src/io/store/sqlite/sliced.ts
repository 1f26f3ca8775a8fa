import { compareUtf8 } from '../../../kernel/utf8-order.ts';
import type { Sql, Statement } from './sql.ts';
import type { SqliteConnection } from './connection.ts';
import type { SlicedConnections } from './file.ts';

/** So long a slice waits for the thread. Without any wait the event loop would spin. */
const waitMs = 0.5;

/**
 * A sliced transaction in SQLite. A second thread writes and commits it, while this one decides what to write, and serves readers
 * from a snapshot.
 */
export class SqliteSliced {
  readonly reader: SqliteConnection;
  readonly writer: SqliteConnection;
  readonly #db: Sql;
  readonly #connections: SlicedConnections;
  /** By kind, the highest key that was written. */
  readonly #highestKeys = new Map<number, string>();
  #stage: 'starting' | 'writing' | 'committing' | 'ended' = 'starting';
  /** False where no thread could be had: then this one writes and commits, too. */
  #hasThread = true;

  /** `connection` uses `db`. It becomes the reader, with its snapshots. */
  constructor(connection: SqliteConnection, db: Sql, connections: SlicedConnections) {
    this.#db = db;
    this.#connections = connections;
    this.reader = connection;
    this.writer = connection.successor();
    connection.moveTo(connections.snapshot);
  }

  /** Whether it is committed or rolled back. From then on the writer is the store's connection. */
  get hasEnded(): boolean {
    return this.#stage === 'ended';
  }

  /** Runs `work` unless the thread is behind. `work` returns whether all is written. */
  slice(work: () => boolean): void {
    const { thread } = this.#connections;
    if (this.#stage === 'starting' && !this.#begin()) return;
    if (this.#hasThread && !thread.isDone(waitMs)) return;
    if (this.#stage === 'committing') {
      this.writer.committed();
    } else if (!work()) {
      return;
    } else if (this.#hasThread) {
      thread.start('COMMIT');
      this.#stage = 'committing';
      return;
    } else {
      this.writer.commit();
      this.#connections.flush();
    }
    this.#end();
  }

  /** Ends the thread's part of a transaction that has failed. */
  abort(): void {
    this.#connections.thread.close();
    this.#end();
  }

  written(kind: number, key: string): void {
    if (this.isUnwrittenFrom(kind, key)) this.#highestKeys.set(kind, key);
  }

  /**
   * Whether the snapshot is right about this key and all that follow. Large commands write in the order of keys, so they
   * seldom have to ask the thread.
   */
  isUnwrittenFrom(kind: number, key: string): boolean {
    const highest = this.#highestKeys.get(kind);
    return highest === undefined || compareUtf8(key, highest) > 0;
  }

  /** Runs a statement with each list of parameters. It may fail in a later slice. */
  runEach(sql: string, calls: readonly Parameters<Statement['run']>[]): void {
    if (this.#hasThread) this.#connections.thread.start(sql, calls);
    else for (const parameters of calls) this.writer.statement(sql).run(...parameters);
  }

  /** Returns false while the thread is not ready. */
  #begin(): boolean {
    const { thread } = this.#connections;
    try {
      if (!thread.isDone(waitMs)) return false;
      this.writer.moveTo(thread);
    } catch {
      this.#hasThread = false;
    }
    this.writer.begin();
    this.#stage = 'writing';
    return true;
  }

  #end(): void {
    this.#stage = 'ended';
    this.writer.moveTo(this.#db);
    this.#connections.release(() => !this.reader.snapshots.areOpen);
  }
}
