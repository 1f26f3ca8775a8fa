import { compareUtf8 } from '../../src/kernel/utf8-order.ts';

/**
 * A map by id. As in Consul's agent, an id is found only in its exact spelling. But ids that differ only in case
 * share one entry, because they share one in the catalog and would overwrite each other there again and again.
 */
export class IdMap<T> {
  readonly #byLower = new Map<string, { readonly id: string; readonly value: T }>();

  get size(): number {
    return this.#byLower.size;
  }

  get(id: string): T | undefined {
    const entry = this.#byLower.get(id.toLowerCase());
    return entry?.id === id ? entry.value : undefined;
  }

  has(id: string): boolean {
    return this.get(id) !== undefined;
  }

  /** The existing spelling of this id, if it differs. */
  otherSpelling(id: string): string | undefined {
    const held = this.#byLower.get(id.toLowerCase())?.id;
    return held === id ? undefined : held;
  }

  /** Sets a value. Replaces an entry of the same id in any spelling. */
  set(id: string, value: T): void {
    this.#byLower.set(id.toLowerCase(), { id, value });
  }

  delete(id: string): void {
    if (this.has(id)) this.#byLower.delete(id.toLowerCase());
  }

  *entries(): Iterable<readonly [string, T]> {
    for (const { id, value } of this.#byLower.values()) yield [id, value];
  }

  /** Sorted by the UTF-8 bytes of the ids, as Go renders maps. */
  sorted(keeps: (value: T) => boolean = () => true): readonly (readonly [string, T])[] {
    return [...this.entries()].filter(([, value]) => keeps(value)).toSorted(([a], [b]) => compareUtf8(a, b));
  }
}
