/** A map by kind and key. One map with both in a name would have to build and hash that name for each access. */
export class RegisterMap<T> {
  readonly #byKind = new Map<number, Map<string, T>>();

  get(kind: number, key: string): T | undefined {
    return this.#byKind.get(kind)?.get(key);
  }

  set(kind: number, key: string, value: T): void {
    let byKey = this.#byKind.get(kind);
    if (byKey === undefined) this.#byKind.set(kind, (byKey = new Map()));
    byKey.set(key, value);
  }

  delete(kind: number, key: string): void {
    this.#byKind.get(kind)?.delete(key);
  }

  get size(): number {
    let size = 0;
    for (const byKey of this.#byKind.values()) size += byKey.size;
    return size;
  }

  forEach(use: (value: T) => void): void {
    for (const byKey of this.#byKind.values()) byKey.forEach(use);
  }
}
