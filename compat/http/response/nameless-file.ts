import { mkdir, open, statfs, unlink, type FileHandle } from 'node:fs/promises';
import { join } from 'node:path';

/** Bytes that wait to be written, beyond which the writer waits. */
const unwrittenBytesMax = 4 * 1024 * 1024;

/** The disk keeps this much room for the gateway's own data, in bytes: a full one would stop the gateway. */
const freeBytesMin = 256 * 1024 * 1024;

let files = 0;

/** A file that only this process has, and that is gone with it. */
export class NamelessFile {
  readonly #directory: string;
  readonly #file: FileHandle;
  #unwritten: Uint8Array[] = [];
  #unwrittenBytes = 0;
  /** The write that is under way. */
  #writing: Promise<void> | undefined;
  #checkedBytes = -1;
  bytes = 0;

  private constructor(directory: string, file: FileHandle) {
    this.#directory = directory;
    this.#file = file;
  }

  static async open(directory: string): Promise<NamelessFile> {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const path = join(directory, `list-${process.pid}-${(files += 1)}`);
    const file = await open(path, 'wx+', 0o600);
    await unlink(path);
    return new NamelessFile(directory, file);
  }

  /** Resolves when the next chunk may come; undefined: at once. `end` tells what went wrong since. */
  append(chunk: Uint8Array): Promise<void> | undefined {
    this.bytes += chunk.length;
    this.#unwritten.push(chunk);
    this.#unwrittenBytes += chunk.length;
    if (this.#writing === undefined) {
      this.#writing = this.#write();
      // Whoever waits next is told.
      this.#writing.catch(() => undefined);
    }
    return this.#unwrittenBytes > unwrittenBytesMax ? this.#writing : undefined;
  }

  /** Resolves when all is written. */
  async end(): Promise<void> {
    await this.#writing;
  }

  async read(at: number, bytes: number): Promise<Uint8Array> {
    const { bytesRead, buffer } = await this.#file.read(Buffer.allocUnsafe(bytes), 0, bytes, at);
    if (bytesRead === 0) throw new Error('the file of a long answer is shorter than it was');
    return buffer.subarray(0, bytesRead);
  }

  close(): void {
    const close = (): Promise<void> => this.#file.close();
    Promise.resolve(this.#writing)
      .then(close, close)
      .catch(() => undefined);
  }

  async #write(): Promise<void> {
    while (this.#unwritten.length > 0) {
      const chunks = this.#unwritten;
      const bytes = this.#unwrittenBytes;
      this.#unwritten = [];
      this.#unwrittenBytes = 0;
      await this.#checkRoom();
      const { bytesWritten } = await this.#file.writev(chunks);
      if (bytesWritten < bytes) throw this.#noRoom();
    }
    this.#writing = undefined;
  }

  async #checkRoom(): Promise<void> {
    if (this.bytes < this.#checkedBytes) return;
    this.#checkedBytes = this.bytes + freeBytesMin / 8;
    const { bavail, bsize } = await statfs(this.#directory);
    if (bavail * bsize < freeBytesMin) throw this.#noRoom();
  }

  #noRoom(): Error {
    return new Error(`too little room in ${this.#directory} for a list of this length`);
  }
}
