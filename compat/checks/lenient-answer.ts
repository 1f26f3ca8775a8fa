import { type Duplex, Transform } from 'node:stream';
import { duplexOf } from '../connections/duplex-of.ts';
import { Chunks } from '../../src/kernel/chunks.ts';

/**
 * The connection to a checked server, with the heads of its responses as Node's parser takes them: headers that go on in the
 * next line are joined, and a length that is given twice is given once. Go's client takes both.
 */
export function withLenientAnswers(socket: Duplex): Duplex {
  return duplexOf(socket.pipe(new HeadRepair()), socket);
}

/** Longer heads than this are forwarded as they are. */
const headBytesMax = 1024 * 1024;
/** A chunk may hold many short heads, so not all of it is searched for each. */
const searchedBytes = 1024;

class HeadRepair extends Transform {
  /** Undefined: the last head has passed. */
  #head: Chunks | undefined = new Chunks();
  /** The end of `#head`, in which the empty line may begin. */
  #tail = '';

  override _transform(chunk: Buffer, _encoding: string, done: () => void): void {
    let rest = chunk;
    while (this.#head !== undefined && rest.length > 0) rest = this.#collect(rest, this.#head);
    if (rest.length > 0) this.push(rest);
    done();
  }

  override _flush(done: () => void): void {
    if (this.#head !== undefined) this.push(Buffer.concat(this.#head.take()));
    done();
  }

  /** Takes bytes up to the end of a head, and returns the others. */
  #collect(chunk: Buffer, parts: Chunks): Buffer {
    const text = this.#tail + chunk.toString('latin1', 0, searchedBytes);
    const end = /\n\r?\n/.exec(text);
    const cut = (end === null ? text.length : end.index + end[0].length) - this.#tail.length;
    parts.push(chunk.subarray(0, cut));
    this.#tail = end === null ? text.slice(-2) : '';
    if (end !== null || parts.bytes >= headBytesMax) {
      const head = Buffer.concat(parts.take()).toString('latin1');
      this.push(Buffer.from(end === null ? head : repaired(head), 'latin1'));
      // The response itself follows an informational one.
      if (end === null || !/^HTTP\/1\.\d 1/.test(head)) this.#head = undefined;
    }
    return chunk.subarray(cut);
  }
}

function repaired(head: string): string {
  // The look-behind keeps a long run of spaces from being searched again from each of them.
  const unfolded = head.replaceAll(/(?:(?<![ \t])[ \t]+)?\r?\n[ \t]+(?=\S)/g, ' ');
  const lengths = new Set<string>();
  return unfolded.replaceAll(/^content-length:(.*)\r?\n/gim, (line, length: string) => {
    const isRepeated = lengths.has(length.trim());
    lengths.add(length.trim());
    return isRepeated ? '' : line;
  });
}
