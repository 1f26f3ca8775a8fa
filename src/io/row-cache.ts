import type { Row } from '../state/store.ts';

/** Memory of an entry without its key and value, in bytes. Guess. */
const entryBytes = 300;

/** Rows with larger values are not cached: reading them again is cheaper. Guess. */
const valueBytesMax = 2048;

/**
 * Rows that were read or written lately, so that a write does not have to ask SQLite for the row that it replaces.
 * There are two generations: when the young one is full it becomes the old one, and the rows of the old one that were
 * not read meanwhile are dropped. The store writes through the cache and clears it on every rollback, so it always
 * agrees with the transaction.
 */
export class RowCache {
  readonly #bytesMax: number;
  #young = new Map<string, Row | null>();
  #old = new Map<string, Row | null>();
  #youngBytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** `null`: there is no such row. Undefined: not known. */
  get(kind: number, key: string): Row | null | undefined {
    const name = cacheKey(kind, key);
    const young = this.#young.get(name);
    if (young !== undefined) return young;
    const old = this.#old.get(name);
    if (old !== undefined) this.#add(name, old);
    return old;
  }

  set(row: Row): void {
    const name = cacheKey(row.kind, row.key);
    if (row.value !== null && row.value.length > valueBytesMax) {
      this.#young.delete(name);
      this.#old.delete(name);
    } else {
      this.#add(name, row);
    }
  }

  setMissing(kind: number, key: string): void {
    this.#add(cacheKey(kind, key), null);
  }

  clear(): void {
    this.#young.clear();
    this.#old.clear();
    this.#youngBytes = 0;
  }

  #add(name: string, row: Row | null): void {
    const before = this.#young.get(name);
    if (before === undefined) this.#youngBytes += entryBytes + 2 * name.length;
    this.#youngBytes += (row?.value?.length ?? 0) - (before?.value?.length ?? 0);
    this.#young.set(name, row);
    if (this.#youngBytes <= this.#bytesMax / 2) return;
    this.#old = this.#young;
    this.#young = new Map();
    this.#youngBytes = 0;
  }
}

export function cacheKey(kind: number, key: string): string {
  return String.fromCharCode(kind) + key;
}
