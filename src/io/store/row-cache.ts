import type { Row } from '../../state/store.ts';
import { RegisterMap } from './register-map.ts';

/** Memory of an entry without its key and value, in bytes. The value is an estimate. */
const entryBytes = 300;

/** Rows with larger values are not cached, because a few of them would displace all others. */
const valueBytesMax = 16 * 1024;

/** The rollback of more writes than this empties the cache. */
const undoneMax = 4096;

/**
 * Rows that were read or written lately, so that a write does not have to ask SQLite for the row that it replaces.
 * There are two generations: when the young one is full it becomes the old one, and the rows of the old one that were
 * not read meanwhile are dropped. The store writes through the cache and undoes that on every rollback, so it always
 * agrees with the transaction.
 */
export class RowCache {
  readonly #bytesMax: number;
  #young = new RegisterMap<Row | null>();
  #old = new RegisterMap<Row | null>();
  #youngBytes = 0;
  /** What was cached before each write since the outermost savepoint. Undefined: there is none, or it has too many writes. */
  #before:
    | { readonly kind: number; readonly key: string; readonly row: Row | null | undefined }[]
    | undefined;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** `null`: there is no such row. Undefined: not known. */
  get(kind: number, key: string): Row | null | undefined {
    const young = this.#young.get(kind, key);
    if (young !== undefined) return young;
    const old = this.#old.get(kind, key);
    if (old !== undefined) this.#add(kind, key, old);
    return old;
  }

  set(row: Row): void {
    const { kind, key, value } = row;
    if (value !== null && value.length > valueBytesMax) this.#forget(kind, key);
    else this.#add(kind, key, row);
  }

  setMissing(kind: number, key: string): void {
    this.#add(kind, key, null);
  }

  /** To be called before a register is written. */
  beforeWrite(kind: number, key: string): void {
    if (this.#before === undefined) return;
    if (this.#before.length >= undoneMax) this.#before = undefined;
    else this.#before.push({ kind, key, row: this.get(kind, key) });
  }

  /** Returns how to end the savepoint. A group's leader rolls back every batch, which must not empty the cache. */
  savepoint(): (keep: boolean) => void {
    const isOutermost = this.#before === undefined;
    const before = (this.#before ??= []);
    const { length } = before;
    return (keep) => {
      const isComplete = this.#before === before;
      if (isOutermost) this.#before = undefined;
      if (keep) return;
      if (!isComplete) return this.clear();
      for (const { kind, key, row } of before.splice(length).toReversed()) {
        if (row === undefined) this.#forget(kind, key);
        else this.#add(kind, key, row);
      }
    };
  }

  clear(): void {
    this.#before = undefined;
    this.#young = new RegisterMap();
    this.#old = new RegisterMap();
    this.#youngBytes = 0;
  }

  #forget(kind: number, key: string): void {
    this.#young.delete(kind, key);
    this.#old.delete(kind, key);
  }

  #add(kind: number, key: string, row: Row | null): void {
    const before = this.#young.get(kind, key);
    if (before === undefined) this.#youngBytes += entryBytes + 2 * key.length;
    this.#youngBytes += (row?.value?.length ?? 0) - (before?.value?.length ?? 0);
    this.#young.set(kind, key, row);
    if (this.#youngBytes <= this.#bytesMax / 2) return;
    this.#old = this.#young;
    this.#young = new RegisterMap();
    this.#youngBytes = 0;
  }
}
