interface Entry<V> {
  readonly value: V;
  /** How often the map had been used when the entry was moved to the end last. */
  readonly movedAt: number;
}

/**
 * A map of bounded size that forgets what was used least recently. The order is approximate: an entry in constant use is
 * moved only now and then, so that most uses change nothing.
 */
export class LruMap<V> {
  readonly #entries = new Map<string, Entry<V>>();
  readonly #sizeMax: number;
  readonly #onForgotten: (value: V) => void;
  #uses = 0;

  constructor(sizeMax: number, onForgotten: (value: V) => void = () => {}) {
    this.#sizeMax = sizeMax;
    this.#onForgotten = onForgotten;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** As `get`, without counting as a use. */
  peek(key: string): V | undefined {
    return this.#entries.get(key)?.value;
  }

  get(key: string): V | undefined {
    const entry = this.#entries.get(key);
    if (entry === undefined) return undefined;
    this.#uses += 1;
    if (!this.#isRecent(entry)) this.#put(key, entry.value);
    return entry.value;
  }

  set(key: string, value: V): void {
    this.#uses += 1;
    const entry = this.#entries.get(key);
    if (entry?.value === value && this.#isRecent(entry)) return;
    this.#put(key, value);
    if (this.#entries.size <= this.#sizeMax) return;
    for (const [oldest, forgotten] of this.#entries) {
      this.#entries.delete(oldest);
      this.#onForgotten(forgotten.value);
      return;
    }
  }

  delete(key: string): void {
    this.#entries.delete(key);
  }

  clear(): void {
    this.#entries.clear();
  }

  *entries(): IterableIterator<[string, V]> {
    for (const [key, { value }] of this.#entries) yield [key, value];
  }

  #isRecent({ movedAt }: Entry<V>): boolean {
    return this.#uses - movedAt <= this.#sizeMax / 4;
  }

  #put(key: string, value: V): void {
    this.#entries.delete(key);
    this.#entries.set(key, { value, movedAt: this.#uses });
  }
}
