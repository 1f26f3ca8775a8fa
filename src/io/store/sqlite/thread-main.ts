import { fsyncSync } from 'node:fs';
import { workerData, type MessagePort } from 'node:worker_threads';
import Database from 'better-sqlite3';

// The program of a `SqliteThread`. It imports nothing of the project, so that Node can run it without a build.

export interface ThreadData {
  /** The name under which SQLite is to open the database. */
  readonly name: string;
  readonly port: MessagePort;
  /** Counts the replies. The first one says that the database is open. */
  readonly replied: Int32Array;
}

export interface StatementRequest {
  readonly kind: 'statement';
  readonly sql: string;
  readonly shape: 'pluck' | 'raw' | undefined;
  readonly method: 'run' | 'get' | 'all';
  /** The parameters of each call. The reply has the result of the last one. */
  readonly calls: readonly (readonly unknown[])[];
}

export type ThreadRequest =
  | StatementRequest
  | { readonly kind: 'checkpoint'; readonly descriptor: number }
  | { readonly kind: 'close' };

export type ThreadReply = { readonly result: unknown } | { readonly message: string; readonly code: unknown };

const { name, port, replied } = workerData as ThreadData;
const statements = new Map<string, Database.Statement>();
let db: Database.Database | undefined;

function reply(work: () => unknown): void {
  try {
    port.postMessage({ result: work() } satisfies ThreadReply);
  } catch (error) {
    // Closing rolls back. Statements that are already on their way must not run outside the transaction, or commit the rest.
    db?.close();
    const { message, code } = error as NodeJS.ErrnoException;
    port.postMessage({ message, code } satisfies ThreadReply);
  }
  Atomics.add(replied, 0, 1);
  Atomics.notify(replied, 0);
}

function carryOut({ sql, shape, method, calls }: StatementRequest): unknown {
  const statement = statements.get(sql) ?? (db as Database.Database).prepare(sql);
  statements.set(sql, statement);
  if (shape !== undefined) statement[shape]();
  return calls.map((parameters) => statement[method](...parameters)).at(-1);
}

/** The second round takes what was committed during the first. */
function checkpoint(descriptor: number): void {
  for (let round = 0; round < 2; round++) {
    db?.pragma('wal_checkpoint(PASSIVE)');
    // After a commit in between, SQLite leaves this to the next checkpoint, which would stall the event loop.
    fsyncSync(descriptor);
  }
}

reply(() => {
  db = new Database(name, { fileMustExist: true });
  db.pragma('synchronous = FULL');
  // On macOS a plain fsync leaves the data in the drive's cache. This covers checkpoints too.
  db.pragma('fullfsync = ON');
  db.pragma('wal_autocheckpoint = 0');
});
port.on('message', (request: ThreadRequest) =>
  reply(() => {
    if (request.kind === 'statement') return carryOut(request);
    return request.kind === 'checkpoint' ? checkpoint(request.descriptor) : void db?.close();
  }),
);
