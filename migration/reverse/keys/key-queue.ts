/** Keys that were taken from the queue to be copied together. */
export interface TakenKeys {
  readonly keys: readonly string[];
  /** Size of their values. */
  readonly bytes: number;
  /** To be called when they are copied, or need not be. */
  done(): void;
  /** Puts the keys back at the front of the queue, with their original age. */
  failed(): void;
}

/** Keys that may have to be replicated to Consul, the oldest first. */
export class KeyQueue {
  readonly #monoMs: () => number;
  readonly #keysMax: number;
  /** By key: since when. */
  #queued = new Map<string, number>();
  #taken: ReadonlyMap<string, number> = new Map();

  constructor(monoMs: () => number, keysMax: number) {
    this.#monoMs = monoMs;
    this.#keysMax = keysMax;
  }

  /** How many are not taken. */
  get queued(): number {
    return this.#queued.size;
  }

  /** How many there are, the taken ones among them. */
  get size(): number {
    return this.#queued.size + this.#taken.size;
  }

  get isHalfEmpty(): boolean {
    return this.#queued.size * 2 <= this.#keysMax;
  }

  has(key: string): boolean {
    return this.#queued.has(key) || this.#taken.has(key);
  }

  /** Since when the oldest waits, in monotonic milliseconds. Infinity: none does. */
  get oldestMs(): number {
    const queued = this.#queued.values().next().value ?? Infinity;
    return Math.min(queued, this.#taken.values().next().value ?? Infinity);
  }

  /** False: the queue is full. */
  add(key: string): boolean {
    if (this.#queued.has(key)) return true;
    if (this.#queued.size >= this.#keysMax) return false;
    this.#queued.set(key, this.#monoMs());
    return true;
  }

  /** Takes the oldest keys within the bounds, but at least one. */
  take(countMax: number, bytesMax: number, sizeOf: (key: string) => number): TakenKeys {
    const taken = new Map<string, number>();
    let bytes = 0;
    for (const [key, sinceMs] of this.#queued) {
      const size = sizeOf(key);
      if (taken.size > 0 && bytes + size > bytesMax) break;
      taken.set(key, sinceMs);
      bytes += size;
      if (taken.size >= countMax) break;
    }
    for (const key of taken.keys()) this.#queued.delete(key);
    this.#taken = taken;
    const done = (): void => {
      this.#taken = new Map();
    };
    return {
      keys: [...taken.keys()],
      bytes,
      done,
      failed: () => {
        done();
        const later = [...this.#queued].filter(([key]) => !taken.has(key));
        this.#queued = new Map([...taken, ...later]);
      },
    };
  }
}
