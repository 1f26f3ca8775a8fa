import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setImmediate as nextRound } from 'node:timers/promises';
import { createGzip } from 'node:zlib';
import { err, ok, type Result } from '../../src/kernel/result.ts';
import { scheduler } from '../../src/runtime/scheduler.ts';
import type { StoreBody } from '../watch/live-queries.ts';
import type { LongAnswer, Piece, StoredBody } from '../wire/http.ts';
import { NamelessFile } from './nameless-file.ts';

export interface BodyStoreOptions {
  /** Where bodies go for which memory has no room. It is created with the first of them. */
  readonly directory: string;
  /** What all bodies together take of memory. Default: 16 MB. */
  readonly memoryBytesMax?: number;
}

/** A body of any length, as a `Reply` has it. */
export interface KeptBody {
  readonly body: Buffer;
  readonly stored?: StoredBody;
}

/** Reads a body to its end. Answers why there is no room for it, and rejects if reading it fails. */
export type KeepBody = (chunks: AsyncIterable<Uint8Array>) => Promise<Result<KeptBody, string>>;

/** What all readers of files together hold in memory, in bytes: thousands of clients may be slow at the same time. */
const readBytesMax = 16 * 1024 * 1024;
const [chunkBytesMin, chunkBytesMax] = [16 * 1024, 512 * 1024];

/** What one client is sent from memory in a round of the event loop, in bytes: the system copies it in some tenths of a millisecond. */
const roundBytesMax = 256 * 1024;

/**
 * Makes long bodies at the gateway's own pace, however slowly clients read them, and shares them among all who asked. Where
 * there is no room in memory they go to files without a name, which the system removes with the process.
 */
export class BodyStore {
  readonly #options: BodyStoreOptions;
  readonly #memoryBytesMax: number;
  #memoryBytes = 0;
  #fileReaders = 0;

  constructor(options: BodyStoreOptions) {
    this.#options = options;
    this.#memoryBytesMax = options.memoryBytesMax ?? 16 * 1024 * 1024;
  }

  readonly store: StoreBody = (answer, done) => {
    let stopped = false;
    void this.#make(answer, () => stopped, done);
    return () => {
      stopped = true;
    };
  };

  readonly keep: KeepBody = async (chunks) => {
    const stored = new Body(this);
    const waiting: Uint8Array[] = [];
    let bytes = 0;
    try {
      for await (const chunk of chunks) {
        waiting.push(chunk);
        bytes += chunk.length;
        if (bytes <= roundBytesMax) continue;
        for (const text of waiting.splice(0)) {
          const problem = await problemOf(stored.append({ text, isShared: false }));
          if (problem !== undefined) return err(problem);
        }
      }
      if (bytes <= roundBytesMax) return ok({ body: Buffer.concat(waiting) });
      const problem = await problemOf(stored.end());
      if (problem !== undefined) return err(problem);
      stored.hold();
      return ok({ body: Buffer.alloc(0), stored });
    } finally {
      stored.release();
    }
  };

  async #make(
    answer: LongAnswer,
    isStopped: () => boolean,
    done: (made: StoredBody | Error) => void,
  ): Promise<void> {
    const body = new Body(this);
    let made: StoredBody | Error = body;
    try {
      await this.#fill(body, answer, isStopped);
    } catch (error) {
      made = error instanceof Error ? error : new Error(String(error));
    }
    try {
      if (!isStopped()) done(made);
    } finally {
      body.release();
    }
  }

  async #fill(body: Body, answer: LongAnswer, isStopped: () => boolean): Promise<void> {
    try {
      await scheduler.nextTurn();
      for (let piece = answer.next(); piece !== undefined; piece = answer.next()) {
        await body.append(piece);
        await scheduler.pause();
        if (isStopped()) return;
      }
      await body.end();
    } finally {
      answer.close();
    }
  }

  /** Whether there is memory for so many bytes more. It is then taken. */
  takeMemory(bytes: number): boolean {
    if (this.#memoryBytes + bytes > this.#memoryBytesMax) return false;
    this.#memoryBytes += bytes;
    return true;
  }

  freeMemory(bytes: number): void {
    this.#memoryBytes -= bytes;
  }

  newFile(): Promise<NamelessFile> {
    return NamelessFile.open(this.#options.directory);
  }

  async *readFile(file: NamelessFile): AsyncGenerator<Uint8Array> {
    this.#fileReaders += 1;
    try {
      for (let at = 0; at < file.bytes;) {
        const share = readBytesMax / this.#fileReaders;
        const chunk = await file.read(at, Math.min(Math.max(share, chunkBytesMin), chunkBytesMax));
        at += chunk.length;
        yield chunk;
      }
    } finally {
      this.#fileReaders -= 1;
    }
  }
}

async function problemOf(written: Promise<void> | undefined): Promise<string | undefined> {
  return written?.then(
    () => undefined,
    (error: Error) => error.message,
  );
}

class Body implements StoredBody {
  readonly #store: BodyStore;
  #inMemory: Uint8Array[] = [];
  #inMemoryBytes = 0;
  /** The part of it that nobody else keeps. */
  #memoryBytes = 0;
  #file: NamelessFile | undefined;
  #gzipped: Promise<Body> | undefined;
  #users = 1;

  constructor(store: BodyStore) {
    this.#store = store;
  }

  get bytes(): number {
    return this.#inMemoryBytes + (this.#file?.bytes ?? 0);
  }

  /** Undefined: the next piece may come at once. */
  append({ text, isShared }: Piece): Promise<void> | undefined {
    if (this.#file !== undefined) return this.#file.append(text);
    if (!isShared) {
      if (!this.#store.takeMemory(text.length)) return this.#appendToFile(text);
      this.#memoryBytes += text.length;
    }
    this.#inMemory.push(text);
    this.#inMemoryBytes += text.length;
    return undefined;
  }

  async #appendToFile(chunk: Uint8Array): Promise<void> {
    this.#file = await this.#store.newFile();
    await this.#file.append(chunk);
  }

  async end(): Promise<void> {
    await this.#file?.end();
  }

  /** What is in memory comes before what is in the file. */
  async *chunks(): AsyncGenerator<Uint8Array> {
    let bytes = 0;
    for (const chunk of this.#inMemory) {
      yield chunk;
      bytes += chunk.length;
      if (bytes < roundBytesMax) continue;
      bytes = 0;
      await nextRound();
    }
    if (this.#file !== undefined) yield* this.#store.readFile(this.#file);
  }

  whole(): Uint8Array | undefined {
    return this.#file === undefined ? Buffer.concat(this.#inMemory) : undefined;
  }

  gzipped(): Promise<Body> {
    this.#gzipped ??= this.#compress();
    return this.#gzipped;
  }

  hold(): void {
    this.#users += 1;
  }

  release(): void {
    this.#users -= 1;
    if (this.#users > 0) return;
    this.#store.freeMemory(this.#memoryBytes);
    this.#inMemory = [];
    this.#file?.close();
    this.#gzipped?.then(
      (body) => body.release(),
      () => undefined,
    );
  }

  async #compress(): Promise<Body> {
    this.hold();
    const body = new Body(this.#store);
    try {
      await pipeline(
        Readable.from(this.chunks(), { objectMode: false }),
        createGzip({ level: 1, chunkSize: 64 * 1024 }),
        async (chunks: AsyncIterable<Uint8Array>) => {
          for await (const text of chunks) await body.append({ text, isShared: false });
        },
      );
      await body.end();
      return body;
    } catch (error) {
      body.release();
      throw error;
    } finally {
      this.release();
    }
  }
}
