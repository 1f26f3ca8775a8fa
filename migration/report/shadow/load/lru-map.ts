interface Held<V> {
  readonly value: V;
  /** How often the map had been used when the entry was moved to the end last. */
  readonly movedAt: number;
}

/**
 * A map of bounded size that forgets what was used least recently. The order is approximate: an entry in constant use is
 * moved only now and then, so that most uses change nothing.
 */
export class LruMap<V> {
  readonly #held = new Map<string, Held<V>>();
  readonly #sizeMax: number;
  readonly #onForgotten: (value: V) => void;
  #uses = 0;

  constructor(sizeMax: number, onForgotten: (value: V) => void = () => {}) {
    this.#sizeMax = sizeMax;
    this.#onForgotten = onForgotten;
  }

  get size(): number {
    return this.#held.size;
  }

  /** As `get`, without counting as a use. */
  peek(key: string): V | undefined {
    return this.#held.get(key)?.value;
  }

  get(key: string): V | undefined {
    const held = this.#held.get(key);
    if (held === undefined) return undefined;
    this.#uses += 1;
    if (!this.#isRecent(held)) this.#put(key, held.value);
    return held.value;
  }

  set(key: string, value: V): void {
    this.#uses += 1;
    const held = this.#held.get(key);
    if (held?.value === value && this.#isRecent(held)) return;
    this.#put(key, value);
    if (this.#held.size <= this.#sizeMax) return;
    for (const [oldest, forgotten] of this.#held) {
      this.#held.delete(oldest);
      this.#onForgotten(forgotten.value);
      return;
    }
  }

  delete(key: string): void {
    this.#held.delete(key);
  }

  clear(): void {
    this.#held.clear();
  }

  *entries(): IterableIterator<[string, V]> {
    for (const [key, { value }] of this.#held) yield [key, value];
  }

  #isRecent({ movedAt }: Held<V>): boolean {
    return this.#uses - movedAt <= this.#sizeMax / 4;
  }

  #put(key: string, value: V): void {
    this.#held.delete(key);
    this.#held.set(key, { value, movedAt: this.#uses });
  }
}
