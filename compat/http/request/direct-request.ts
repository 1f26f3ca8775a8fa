import { IncomingMessage } from 'node:http';
import { Chunks } from '../../../src/kernel/chunks.ts';

/** After this many chunks of one body, other connections are served first. Node would parse 350,000 of one byte without a pause. */
const chunksPerTurn = 2048;

/**
 * A request whose body can bypass Node's stream: the parser hands each chunk to a function. A stream would buffer
 * the body and spend several events on it, though nearly every body arrives in one piece.
 *
 * It also bounds what a body in very small chunks costs, whether or not anybody reads it.
 */
export class DirectRequest extends IncomingMessage {
  #take: ((chunk: Uint8Array | null) => void) | undefined;
  /** What has arrived before anybody reads. The stream would keep each chunk, and count only its bytes. */
  #unread: Chunks | undefined;
  #isRead = false;
  #wantsMore = true;
  #chunks = 0;
  #isPausing = false;

  // Express replaces the prototype of each request that it serves. As methods these two would vanish, and `#unread` would be lost.
  /* oxlint-disable typescript/unbound-method -- they are called on this request */
  override readonly push = this.#push;
  override readonly _read = this.#read;
  /* oxlint-enable typescript/unbound-method */

  /**
   * Sends all chunks to `take`, `null` at the end. Returns false when the stream holds data already; then the body
   * must be read from there.
   */
  divert(take: (chunk: Uint8Array | null) => void): boolean {
    if (this.complete || this.readableLength > 0 || this.#unread !== undefined) return false;
    this.#take = take;
    return true;
  }

  #push(chunk: Uint8Array | null, encoding?: BufferEncoding): boolean {
    if (chunk !== null && ++this.#chunks % chunksPerTurn === 0) this.#pauseSocket();
    if (this.#take !== undefined) {
      this.#take(chunk);
    } else if (chunk === null || this.#isRead) {
      this.#release();
      this.#wantsMore = super.push(chunk, encoding);
    } else {
      (this.#unread ??= new Chunks()).push(chunk);
      this.#wantsMore = this.#unread.bytes < this.readableHighWaterMark;
    }
    return this.#wantsMore;
  }

  #read(size: number): void {
    this.#isRead = this.#wantsMore = true;
    // oxlint-disable-next-line eslint/no-underscore-dangle -- the documented method of a stream; it resumes the socket
    if (!this.#isPausing) super._read(size);
    this.#release();
  }

  #release(): void {
    const pieces = this.#unread?.take() ?? [];
    this.#unread = undefined;
    for (const piece of pieces) this.#wantsMore = super.push(piece);
  }

  #pauseSocket(): void {
    if (this.#isPausing) return;
    this.#isPausing = true;
    this.socket.pause();
    setImmediate(() => {
      this.#isPausing = false;
      if (this.#wantsMore) this.socket.resume();
    });
  }
}
