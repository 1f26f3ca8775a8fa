import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { err, ok, type Result } from '../../../src/kernel/result.ts';
import type { Scheduler } from '../../../src/kernel/scheduler.ts';
import { scheduler as processScheduler } from '../../../src/runtime/scheduler.ts';
import type { MakeAnswer, SharedAnswer } from '../../watch/live-queries.ts';
import type { AnswerSteps, Piece, StoredBody } from '../../wire/http.ts';
import { abandon, joined, take, type Taken } from '../../wire/take-answer.ts';
import { NamelessFile } from './nameless-file.ts';
import { unpooled } from '../../wire/unpooled.ts';
import { Chunks } from '../../../src/kernel/chunks.ts';

export interface BodyStoreOptions {
  /** Where bodies go for which memory has no room. It is created with the first of them. */
  readonly directory: string;
  /** What all bodies together take of memory. Default: 16 MB. */
  readonly memoryBytesMax?: number;
  /** A body up to this length is a plain buffer. Default: 256 KiB. */
  readonly shortBytesMax?: number;
  /** Default: that of the process. */
  readonly scheduler?: Scheduler;
}

/** A body of any length, as a `Reply` has it. */
export interface KeptBody {
  readonly body: Buffer;
  readonly stored?: StoredBody;
}

/** Reads a body to its end. Returns why there is no room for it, and rejects if reading it fails. */
export type KeepBody = (chunks: AsyncIterable<Uint8Array>) => Promise<Result<KeptBody, string>>;

/** What all readers of files together hold in memory, in bytes: thousands of clients may be slow at the same time. */
const readBytesMax = 16 * 1024 * 1024;
const [chunkBytesMin, chunkBytesMax] = [16 * 1024, 512 * 1024];

/** Smaller chunks are joined before they are stored, because only their bytes count against the memory. */
const pieceBytesMin = 16 * 1024;

const task = 'making a long response';

/**
 * Makes long bodies at the gateway's own pace, however slowly clients read them, and shares them among all who asked. Where
 * there is no room in memory they go to files without a name, which the system removes with the process.
 */
export class BodyStore {
  readonly #options: BodyStoreOptions;
  readonly #memoryBytesMax: number;
  readonly #shortBytesMax: number;
  readonly #scheduler: Scheduler;
  #memoryBytes = 0;
  #fileReaders = 0;

  constructor(options: BodyStoreOptions) {
    this.#options = options;
    this.#memoryBytesMax = options.memoryBytesMax ?? 16 * 1024 * 1024;
    this.#shortBytesMax = options.shortBytesMax ?? 256 * 1024;
    this.#scheduler = options.scheduler ?? processScheduler;
  }

  readonly store: MakeAnswer = (steps, isAbandoned) => {
    const rest = (first: Taken): SharedAnswer | Promise<SharedAnswer> =>
      first.head === undefined
        ? this.#storeLong(first, steps, isAbandoned)
        : { answer: { ...first.head, body: joined(first.pieces) } };
    const first = this.#take(steps);
    return first instanceof Promise ? first.then(rest) : rest(first);
  };

  readonly keep: KeepBody = async (chunks) => {
    const stored = new Body(this);
    const waiting = new Chunks();
    const append = async (): Promise<void> => {
      for (const text of waiting.take()) await stored.append({ text, isShared: false });
    };
    let bytes = 0;
    try {
      for await (const chunk of chunks) {
        waiting.push(chunk);
        bytes += chunk.length;
        if (bytes <= this.#shortBytesMax || waiting.bytes < pieceBytesMin) continue;
        const problem = await problemOf(append());
        if (problem !== undefined) return err(problem);
      }
      if (bytes <= this.#shortBytesMax) return ok({ body: unpooled(Buffer.concat(waiting.take())) });
      const problem = await problemOf(append().then(() => stored.end()));
      if (problem !== undefined) return err(problem);
      stored.retain();
      return ok({ body: Buffer.alloc(0), stored });
    } finally {
      stored.release();
    }
  };

  #take(steps: AnswerSteps): Taken | Promise<Taken> {
    return this.#scheduler.run(task, take(steps, this.#shortBytesMax));
  }

  async #storeLong(first: Taken, steps: AnswerSteps, isAbandoned: () => boolean): Promise<SharedAnswer> {
    const stored = new Body(this);
    try {
      for (let { pieces, head } = first; ; { pieces, head } = await this.#take(steps)) {
        for (const piece of pieces) await stored.append(piece);
        if (head !== undefined) {
          await stored.end();
          return { answer: { ...head, body: '' }, stored };
        }
        await this.#scheduler.pause();
        if (isAbandoned()) throw new Error('no client waits for this response any more');
      }
    } catch (error) {
      abandon(steps);
      stored.release();
      throw error;
    }
  }

  /** Whether there is memory for this many bytes more. It is then taken. */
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
        const share = Math.floor(readBytesMax / this.#fileReaders);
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
    this.#inMemory.push(isShared ? text : unpooled(text));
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
    yield* this.#inMemory;
    if (this.#file !== undefined) yield* this.#store.readFile(this.#file);
  }

  whole(): Uint8Array | undefined {
    return this.#file === undefined ? Buffer.concat(this.#inMemory) : undefined;
  }

  gzipped(): Promise<Body> {
    this.#gzipped ??= this.#compress();
    return this.#gzipped;
  }

  retain(): void {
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
    this.retain();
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
