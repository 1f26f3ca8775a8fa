/** A chunk of this size is worth an object of its own. */
const keptBytesMin = 4096;
const blockBytesMax = 64 * 1024;
const noBlock = new Uint8Array(0);

/**
 * Collects the chunks of a stream in memory that grows with their bytes, and not with their number. The sender chooses the size of
 * a chunk, and each one is an object of some hundred bytes, which may also keep a larger buffer alive. So small chunks are copied
 * into blocks. The first chunk is never copied, because most streams have no other.
 */
export class Chunks {
  #pieces: Uint8Array[] = [];
  #bytes = 0;
  /** Its bytes from `#from` to `#to` follow the pieces. */
  #block = noBlock;
  #from = 0;
  #to = 0;

  get bytes(): number {
    return this.#bytes;
  }

  push(chunk: Uint8Array): void {
    const { length } = chunk;
    if (length === 0) return;
    if (this.#bytes === 0 || (length >= keptBytesMin && 4 * length >= chunk.buffer.byteLength)) {
      this.#endPiece();
      this.#pieces.push(chunk);
    } else {
      if (this.#to + length > this.#block.length) {
        this.#endPiece();
        this.#block = new Uint8Array(Math.max(length, Math.min(this.#bytes, blockBytesMax)));
        this.#from = this.#to = 0;
      }
      this.#block.set(chunk, this.#to);
      this.#to += length;
    }
    this.#bytes += length;
  }

  /** Removes and returns all bytes, in order. */
  take(): Uint8Array[] {
    this.#endPiece();
    const pieces = this.#pieces;
    this.#pieces = [];
    this.#bytes = 0;
    return pieces;
  }

  #endPiece(): void {
    if (this.#to > this.#from) this.#pieces.push(this.#block.subarray(this.#from, this.#to));
    this.#from = this.#to;
  }
}
