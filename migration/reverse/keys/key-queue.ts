/** Keys that were taken from the queue to be copied together. */
export interface TakenKeys {
  readonly keys: readonly string[];
  /** The CreateIndex of those that are to be created at Consul, even if it still has an earlier key of that name. */
  readonly born: ReadonlyMap<string, number>;
  /** To be called when they are copied, or need not be. */
  done(): void;
  /** Puts the keys back at the front of the queue, with their original age. */
  failed(): void;
}

interface Waiting {
  readonly sinceMs: number;
  readonly born: number | undefined;
  readonly isDeleted?: true;
}

export interface BatchBounds {
  readonly keys: number;
  /** Size of the values. */
  readonly bytes: number;
  /** Whether a new key joins the batch, waits for a later one, or ends the batch. It must accept the first. */
  readonly choose: (key: string, born: number) => 'take' | 'skip' | 'stop';
}

/** Keys that may have to be replicated to Consul, the oldest first. */
export class KeyQueue {
  readonly #monoMs: () => number;
  readonly #keysMax: number;
  #queued = new Map<string, Waiting>();
  #taken: ReadonlyMap<string, Waiting> = new Map();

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
    const queued = this.#queued.values().next().value?.sinceMs ?? Infinity;
    return Math.min(queued, this.#taken.values().next().value?.sinceMs ?? Infinity);
  }

  /** `born`: the CreateIndex of a new key, which goes to the end even if its deletion still waits. False: the queue is full. */
  add(key: string, born?: number): boolean {
    if (born !== undefined) this.#queued.delete(key);
    if (this.#queued.has(key)) return true;
    if (this.#queued.size >= this.#keysMax) return false;
    this.#queued.set(key, { sinceMs: this.#monoMs(), born });
    return true;
  }

  /** A key that is deleted while it waits, or is taken, goes to the end. An earlier key may be the same item under another name. */
  noteDeleted(key: string): void {
    if (!this.#queued.delete(key) && this.#queued.size >= this.#keysMax) return;
    this.#queued.set(key, { sinceMs: this.#monoMs(), born: undefined, isDeleted: true });
  }

  /** Whether the key was deleted after it was taken, so that a later batch must write its deletion. */
  isDeletedLater(key: string): boolean {
    return this.#queued.get(key)?.isDeleted === true;
  }

  *newKeys(): Iterable<string> {
    for (const [key, { born }] of this.#queued) if (born !== undefined) yield key;
  }

  /** Takes the oldest keys within the bounds, but at least one. */
  take(max: BatchBounds, sizeOf: (key: string) => number): TakenKeys {
    const taken = new Map<string, Waiting>();
    const born = new Map<string, number>();
    let bytes = 0;
    let hasSkipped = false;
    for (const [key, waiting] of this.#queued) {
      const choice = waiting.born === undefined ? 'take' : max.choose(key, waiting.born);
      if (choice === 'stop') break;
      hasSkipped ||= choice === 'skip';
      // A deletion must not overtake a new key, which may be the same item under another name.
      if (choice === 'skip' || (hasSkipped && waiting.born === undefined)) continue;
      bytes += sizeOf(key);
      if (taken.size > 0 && bytes > max.bytes) break;
      taken.set(key, waiting);
      if (waiting.born !== undefined) born.set(key, waiting.born);
      if (taken.size >= max.keys) break;
    }
    for (const key of taken.keys()) this.#queued.delete(key);
    this.#taken = taken;
    const done = (): void => {
      this.#taken = new Map();
    };
    return {
      keys: [...taken.keys()],
      born,
      done,
      failed: () => {
        done();
        const again = new Map(
          [...taken].filter(
            ([key]) => this.#queued.get(key)?.born === undefined && !this.isDeletedLater(key),
          ),
        );
        this.#queued = new Map([...again, ...[...this.#queued].filter(([key]) => !again.has(key))]);
      },
    };
  }
}
