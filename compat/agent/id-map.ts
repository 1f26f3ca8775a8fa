import { compareUtf8 } from '../../src/kernel/utf8-order.ts';

/**
 * A map by id. As in Consul's agent, an id is found only in its exact spelling. Ids that differ only in case share one entry in
 * the catalog, so the map also knows which of them was registered last.
 */
export class IdMap<T> {
  readonly #values = new Map<string, T>();
  /** By the id in lower case, in the order of registration. */
  readonly #spellings = new Map<string, readonly string[]>();

  get size(): number {
    return this.#values.size;
  }

  /** Whether any two ids differ only in case. */
  get hasClashes(): boolean {
    return this.#spellings.size < this.#values.size;
  }

  get(id: string): T | undefined {
    return this.#values.get(id);
  }

  has(id: string): boolean {
    return this.#values.has(id);
  }

  /** The ids that equal this one apart from case, in the order of registration. */
  spellingsOf(id: string): readonly string[] {
    return this.#spellings.get(id.toLowerCase()) ?? [];
  }

  /** Sets a value, and makes its id the last of its spellings. */
  register(id: string, value: T): void {
    this.#values.set(id, value);
    this.#spellings.set(id.toLowerCase(), [...this.spellingsOf(id).filter((each) => each !== id), id]);
  }

  /** Changes the value of an id that is registered. */
  update(id: string, value: T): void {
    if (this.has(id)) this.#values.set(id, value);
  }

  delete(id: string): void {
    this.#values.delete(id);
    const left = this.spellingsOf(id).filter((each) => each !== id);
    if (left.length === 0) this.#spellings.delete(id.toLowerCase());
    else this.#spellings.set(id.toLowerCase(), left);
  }

  entries(): Iterable<readonly [string, T]> {
    return this.#values.entries();
  }

  /** Sorted by the UTF-8 bytes of the ids, as Go renders maps. */
  sorted(keeps: (value: T) => boolean = () => true): readonly (readonly [string, T])[] {
    return [...this.entries()].filter(([, value]) => keeps(value)).toSorted(([a], [b]) => compareUtf8(a, b));
  }
}
