import { extname } from 'node:path';
import { MessageChannel, receiveMessageOnPort, Worker, type MessagePort } from 'node:worker_threads';
import type { Sql, Statement } from './sql.ts';
import type { StatementRequest, ThreadData, ThreadReply, ThreadRequest } from './thread-main.ts';

/** A thread that does not reply for this long is taken for dead: to its start, and to a statement. */
const [startMsMax, replyMsMax] = [20_000, 600_000];

const rowsPerPage = 150;

/**
 * A connection to the database on a thread of its own. The commit of a huge transaction takes seconds, and SQLite cannot pause in
 * it. After the first error the connection is closed, and all calls throw that error.
 */
export class SqliteThread implements Sql {
  readonly #port: MessagePort;
  readonly #replied = new Int32Array(new SharedArrayBuffer(4));
  /** The start counts as a request. */
  #requests = 1;
  #replies = 0;
  #askedMs = performance.now();
  #result: unknown;
  #error: Error | undefined;
  #hasEnded = false;

  constructor(name: string) {
    const { port1, port2: port } = new MessageChannel();
    this.#port = port1;
    const program = new URL(`thread-main${extname(import.meta.url)}`, import.meta.url);
    const workerData: ThreadData = { name, port, replied: this.#replied };
    const resourceLimits = { maxYoungGenerationSizeMb: 4 };
    try {
      const worker = new Worker(program, { workerData, transferList: [port], execArgv: [], resourceLimits });
      worker.on('error', (error: Error) => this.#ended(error)).unref();
    } catch (error) {
      this.#ended(error as Error);
    }
  }

  /** Its statements wait for their results. */
  prepare(sql: string, shape?: StatementRequest['shape']): Statement {
    const call = (method: StatementRequest['method'], parameters: readonly unknown[]): unknown => {
      this.#request({ kind: 'statement', sql, shape, method, calls: [parameters] });
      this.isDone(Infinity);
      return this.#result;
    };
    return {
      run: (...parameters) => call('run', parameters) as ReturnType<Statement['run']>,
      get: (...parameters) => call('get', parameters),
      all: (...parameters) => call('all', parameters) as unknown[],
      iterate: (...parameters) => this.#iterate(sql, shape, parameters),
      pluck: () => this.prepare(sql, 'pluck'),
      raw: () => this.prepare(sql, 'raw'),
    };
  }

  /** Most callers stop after the first rows, which may be large. */
  *#iterate(
    sql: string,
    shape: StatementRequest['shape'],
    parameters: readonly unknown[],
  ): Iterable<unknown> {
    const page = this.prepare(`${sql} LIMIT ? OFFSET ?`, shape);
    for (let offset = 0, limit = 4; ; offset += limit, limit = Math.min(4 * limit, rowsPerPage)) {
      const rows = page.all(...parameters, limit, offset);
      yield* rows;
      if (rows.length < limit) return;
    }
  }

  /** Runs a statement with each list of parameters on the other thread, and does not wait for it. */
  start(sql: string, calls: StatementRequest['calls'] = [[]]): void {
    this.#request({ kind: 'statement', sql, shape: undefined, method: 'run', calls });
  }

  /** Starts to move SQLite's log into the database file, whose descriptor is given. */
  startCheckpoint(descriptor: number): void {
    this.#request({ kind: 'checkpoint', descriptor });
  }

  /** Whether all that was started has ended. Waits for `waitMs` at most. @throws what a statement threw */
  isDone(waitMs: number): boolean {
    this.#wait(waitMs);
    if (this.#error !== undefined) throw this.#error;
    return this.#replies === this.#requests;
  }

  get isBusy(): boolean {
    this.#wait(0);
    return this.#replies < this.#requests && !this.#hasEnded;
  }

  /** Waits for what was started. An open transaction is rolled back. */
  close(): void {
    this.#request({ kind: 'close' });
    this.#wait(Infinity);
    this.#port.close();
    this.#ended(new Error('the database is closed'));
  }

  #request(request: ThreadRequest): void {
    this.#port.postMessage(request, []);
    this.#requests += 1;
    this.#askedMs = performance.now();
  }

  #wait(waitMs: number): void {
    const endMs = performance.now() + waitMs;
    while (this.#replies < this.#requests && !this.#hasEnded) {
      const deadMs = this.#askedMs + (this.#replies === 0 ? startMsMax : replyMsMax);
      const leftMs = Math.min(endMs, deadMs) - performance.now();
      if (Atomics.wait(this.#replied, 0, this.#replies, leftMs) === 'timed-out') {
        if (deadMs <= endMs) this.#ended(new Error('the thread that writes large changes does not answer'));
        return;
      }
      while (this.#replies < Atomics.load(this.#replied, 0)) this.#takeReply();
    }
  }

  #takeReply(): void {
    const reply = receiveMessageOnPort(this.#port)?.message as ThreadReply;
    this.#replies += 1;
    if ('result' in reply) this.#result = reply.result;
    else this.#error ??= Object.assign(new Error(reply.message), { code: reply.code });
  }

  #ended(error: Error): void {
    this.#hasEnded = true;
    this.#error ??= error;
  }
}
