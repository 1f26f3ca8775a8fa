/** Limits the bytes that concurrent jobs hold together. A job that is alone is never refused, whatever its size. */
export class ByteBudget {
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Returns the function that gives the bytes back, to be called once. Undefined: there is no room now. */
  take(bytes: number): (() => void) | undefined {
    if (this.#bytes > 0 && this.#bytes + bytes > this.#bytesMax) return undefined;
    this.#bytes += bytes;
    return () => void (this.#bytes -= bytes);
  }
}
