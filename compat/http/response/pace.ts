/** A job costs as much as sending so many bytes, beside those that it sends. Those of a round take about two milliseconds. */
const [jobBytes, roundBytesMax] = [48 * 1024, 2 * 1024 * 1024];

interface Job {
  readonly bytes: number;
  readonly work: () => void;
}

/** Spreads what thousands of clients need at the same moment over rounds of the event loop, in order. */
export class Pace {
  readonly #waiting: Job[] = [];
  #roundBytes = 0;

  /** Runs `work`, which sends this many bytes: now, if this round has room. */
  run(bytes: number, work: () => void): void {
    if (this.#roundBytes >= roundBytesMax) this.#waiting.push({ bytes, work });
    else this.#do({ bytes, work });
  }

  /** The chunks, each when a round has room for it. */
  async *of(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
    for await (const chunk of chunks) {
      await new Promise<void>((resolve) => this.run(chunk.length, resolve));
      yield chunk;
    }
  }

  #do({ bytes, work }: Job): void {
    if (this.#roundBytes === 0) setImmediate(() => this.#nextRound());
    this.#roundBytes += jobBytes + bytes;
    work();
  }

  #nextRound(): void {
    this.#roundBytes = 0;
    while (this.#roundBytes < roundBytesMax && this.#waiting.length > 0)
      this.#do(this.#waiting.shift() as Job);
  }
}

const paces = new WeakMap<object, Pace>();

/** The pace of all who are sent this body. Clients of other responses do not wait behind them. */
export function paceOf(body: object): Pace {
  let pace = paces.get(body);
  if (pace === undefined) paces.set(body, (pace = new Pace()));
  return pace;
}
