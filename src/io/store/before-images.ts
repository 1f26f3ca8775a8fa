import { countLeading } from '../../kernel/binary-search.ts';
import { compareUtf8 } from '../../kernel/utf8-order.ts';
import type { Row } from '../../state/store.ts';

/** The rows of one kind as they were at some time, for the keys that have been written since. */
export class BeforeImages {
  /** Undefined: the key had no row. */
  readonly #byKey = new Map<string, Row | undefined>();
  /** In key order, but for `#unsorted`: most images are never read by range, so writes do not pay for the order. */
  #keys: string[] = [];
  #unsorted: string[] = [];
  readonly #byIx = new Map<string, Row[]>();

  get size(): number {
    return this.#byKey.size;
  }

  has(key: string): boolean {
    return this.#byKey.has(key);
  }

  get(key: string): Row | undefined {
    return this.#byKey.get(key);
  }

  entries(): Iterable<readonly [key: string, row: Row | undefined]> {
    return this.#byKey;
  }

  /** Call it once for a key. */
  add(key: string, row: Row | undefined): void {
    this.#byKey.set(key, row);
    this.#unsorted.push(key);
    if (row === undefined || row.ix === null) return;
    const rows = this.#byIx.get(row.ix);
    if (rows === undefined) this.#byIx.set(row.ix, [row]);
    else rows.push(row);
  }

  forgetBefore(key: string): void {
    const count = this.#countBefore(key);
    for (const passed of this.#keys.splice(0, count)) this.#byKey.delete(passed);
  }

  /** The old rows with `from <= key < to`. */
  within(from: string, to: string | undefined): Row[] {
    const start = this.#countBefore(from);
    const keys = this.#keys.slice(start, to === undefined ? undefined : this.#countBefore(to));
    return keys.flatMap((key) => this.#byKey.get(key) ?? []);
  }

  /** The old rows with `from <= key < to` and this secondary key. */
  withIx(ix: string, from: string, to: string | undefined): Row[] {
    return this.#byIx.get(ix)?.filter(({ key }) => isWithin(key, from, to)) ?? [];
  }

  /** What a query would have found then, in key order, from what it finds now and from the old rows that match it. */
  restore<T extends { readonly key: string }>(present: readonly T[], old: readonly T[]): readonly T[] {
    const unchanged = present.filter(({ key }) => !this.#byKey.has(key));
    if (old.length === 0) return unchanged;
    return [...unchanged, ...old].toSorted((a, b) => compareUtf8(a.key, b.key));
  }

  #countBefore(key: string): number {
    if (this.#unsorted.length > 0) this.#sort();
    return countLeading(this.#keys, (other) => compareUtf8(other, key) < 0);
  }

  #sort(): void {
    const added = this.#unsorted;
    this.#unsorted = [];
    if (added.length > this.#keys.length) {
      this.#keys = [...this.#keys, ...added].toSorted(compareUtf8);
      return;
    }
    for (const key of added) this.#keys.splice(this.#countBefore(key), 0, key);
  }
}

export function isWithin(key: string, from: string, to: string | undefined): boolean {
  return compareUtf8(key, from) >= 0 && (to === undefined || compareUtf8(key, to) < 0);
}
