import { Chunks } from '../kernel/chunks.ts';

/** Size of the length before each frame of a stream. */
export const frameLengthBytes = 4;

/**
 * Cuts a stream into frames: a length of 4 bytes (big endian), then as many bytes. It copies each byte at most twice,
 * and holds no more than the longest allowed frame and one chunk.
 */
export class FrameReader {
  /** Longest frame that is accepted. May be raised once the sender has proved that it is a member. */
  bytesMax: number;
  readonly #chunks: Uint8Array[] = [];
  /** What follows `#chunks`. It stays here until a length or a frame is complete. */
  readonly #arriving = new Chunks();
  #bufferedBytes = 0;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  push(chunk: Uint8Array): void {
    this.#arriving.push(chunk);
    this.#bufferedBytes += chunk.length;
  }

  /**
   * The next whole frame; undefined when it is not complete; 'oversized' when it is too long, which ends the stream.
   */
  next(): Uint8Array | 'oversized' | undefined {
    if (this.#bufferedBytes < frameLengthBytes) return undefined;
    if (this.#bufferedBytes - this.#arriving.bytes < frameLengthBytes) this.#admit();
    const length = this.#peekLength();
    if (length > this.bytesMax) return 'oversized';
    if (this.#bufferedBytes < frameLengthBytes + length) return undefined;
    if (this.#bufferedBytes - this.#arriving.bytes < frameLengthBytes + length) this.#admit();
    this.#take(frameLengthBytes);
    return this.#take(length);
  }

  #admit(): void {
    for (const piece of this.#arriving.take()) this.#chunks.push(piece);
  }

  #peekLength(): number {
    let length = 0;
    let wanted = frameLengthBytes;
    for (const chunk of this.#chunks) {
      for (let i = 0; i < chunk.length && wanted > 0; i++, wanted--)
        length = length * 256 + (chunk[i] as number);
      if (wanted === 0) break;
    }
    return length;
  }

  #take(length: number): Uint8Array {
    this.#bufferedBytes -= length;
    const first = this.#chunks[0];
    if (length === 0 || first === undefined) return new Uint8Array(0);
    if (first.length > length) {
      this.#chunks[0] = first.subarray(length);
      return first.subarray(0, length);
    }
    if (first.length === length) {
      this.#chunks.shift();
      return first;
    }
    const whole = new Uint8Array(length);
    let at = 0;
    let used = 0;
    for (const chunk of this.#chunks) {
      const part = chunk.length > length - at ? chunk.subarray(0, length - at) : chunk;
      whole.set(part, at);
      at += part.length;
      if (part.length < chunk.length) {
        this.#chunks[used] = chunk.subarray(part.length);
        break;
      }
      used++;
      if (at === length) break;
    }
    this.#chunks.splice(0, used);
    return whole;
  }
}
