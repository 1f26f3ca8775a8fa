import { compareUtf8 } from '../../kernel/utf8-order.ts';
import { Kind } from '../../state/kinds.ts';
import { FrozenRows, type PresentRows } from './frozen-rows.ts';
import { bytesOf, Moments } from './moments.ts';
import type { ReplacedRows } from './replaced-rows.ts';
import type { FrozenView, KeyRow, Row, Scan } from '../../state/store.ts';

/** Where a scan reads. */
export interface ScanSource<T extends { readonly key: string }> {
  /**
   * The next rows from this key on, as they are now: about `bytesMax` and `limit` at most. None: the range ends here.
   */
  page(from: string, bytesMax: number, limit?: number): readonly T[];
  /** What the scan answers of a row. */
  of(row: Row): T;
}

/** What a page holds at least, in bytes, where there are as many: about a millisecond of work. */
const pageBytes = 256 * 1024;

/**
 * Reads a range page by page as it was when the scan began. For that the store tells it of each row before a write replaces
 * it (`keep`). The scan keeps those that it has not reached yet. Pages get larger with what is kept, so that a scan ends
 * although writers overwrite its range.
 */
class RangeScan<T extends { readonly key: string }> implements Scan<T> {
  readonly #kind: Kind;
  readonly #to: string | undefined;
  readonly #source: ScanSource<T>;
  readonly #onEnd: (scan: RangeScan<T>) => void;
  /** The key at which the next page begins; undefined after the end. */
  #from: string | undefined;
  /** Rows as they were when the scan began, of keys that it has not reached. Undefined: there was none. */
  readonly #kept = new Map<string, Row | undefined>();
  #keptBytes = 0;

  /** `replaced`: rows as the scan is to show them, where they have changed since. Of one key the first counts. */
  constructor(
    range: { readonly kind: Kind; readonly from: string; readonly to: string | undefined },
    source: ScanSource<T>,
    onEnd: (scan: RangeScan<T>) => void,
    replaced: Iterable<readonly [string, Row | undefined]> = [],
  ) {
    this.#kind = range.kind;
    this.#from = range.from;
    this.#to = range.to;
    this.#source = source;
    this.#onEnd = onEnd;
    for (const [key, row] of replaced) this.keep(range.kind, key, () => row);
  }

  /** A write is about to change this key. `held` reads its present row. */
  keep(kind: Kind, key: string, held: () => Row | undefined): void {
    if (kind !== this.#kind || this.#from === undefined || this.#kept.has(key)) return;
    if (compareUtf8(key, this.#from) < 0) return;
    if (this.#to !== undefined && compareUtf8(key, this.#to) >= 0) return;
    const row = held();
    this.#kept.set(key, row);
    this.#keptBytes += bytesOf(key, row);
  }

  next(limit?: number): readonly T[] | undefined {
    while (this.#from !== undefined) {
      const page = this.#source.page(this.#from, pageBytes + this.#keptBytes / 16, limit);
      const last = page.at(-1)?.key;
      this.#from = last === undefined ? undefined : `${last}\0`;
      const rows = this.#kept.size === 0 ? page : this.#asBefore(page, last);
      if (last === undefined) this.close();
      if (rows.length > 0) return rows;
    }
    return undefined;
  }

  skipTo(key: string | undefined): void {
    if (key === undefined) {
      this.close();
      return;
    }
    if (this.#from === undefined || compareUtf8(key, this.#from) <= 0) return;
    this.#from = key;
    for (const [kept, row] of this.#kept) if (compareUtf8(kept, key) < 0) this.#forget(kept, row);
  }

  close(): void {
    this.#from = undefined;
    this.#kept.clear();
    this.#onEnd(this);
  }

  /** The page up to `last`, or the rest of the range, as it was when the scan began. */
  #asBefore(page: readonly T[], last: string | undefined): readonly T[] {
    const rows = page.filter(({ key }) => !this.#kept.has(key));
    let changed = rows.length < page.length;
    for (const [key, row] of this.#kept) {
      if (last !== undefined && compareUtf8(key, last) > 0) continue;
      this.#forget(key, row);
      if (row === undefined) continue;
      rows.push(this.#source.of(row));
      changed = true;
    }
    return changed ? rows.toSorted((a, b) => compareUtf8(a.key, b.key)) : page;
  }

  #forget(key: string, row: Row | undefined): void {
    this.#kept.delete(key);
    this.#keptBytes -= bytesOf(key, row);
  }
}

export function keyRowOf({ key, value, modifyIndex }: Row): KeyRow {
  return { key, live: value !== null, modifyIndex };
}

interface Keeper {
  keep(kind: Kind, key: string, held: () => Row | undefined): void;
}

/** The scans and frozen views of one store that have not ended, and the moments at which others may begin. */
export class Scans {
  readonly #open = new Set<Keeper>();
  readonly moments = new Moments();
  /** Set until a commit is on disk. What begins meanwhile shows the state before that commit. */
  unflushed: ReplacedRows | undefined;

  /** `at`: the index of a moment. Default: now. */
  open<T extends { readonly key: string }>(
    range: { readonly kind: Kind; readonly from: string; readonly to: string | undefined },
    source: ScanSource<T>,
    at?: number,
  ): RangeScan<T> {
    const replaced = at === undefined ? [] : this.moments.replacedSince(at);
    const scan = new RangeScan(range, source, (ended) => this.#open.delete(ended), replaced);
    this.#add(scan, [range.kind]);
    return scan;
  }

  freeze(kinds: readonly Kind[], present: PresentRows): FrozenView {
    const frozen: FrozenRows = new FrozenRows(kinds, present, () => this.#open.delete(frozen));
    this.#add(frozen, kinds);
    return frozen;
  }

  /** Keeps the keys readable as readers see them now, with this highest index. */
  keepMoment(index: number): void {
    this.moments.add(index);
    this.#tellUnflushed(this.moments, Kind.kv);
  }

  get areOpen(): boolean {
    return this.#open.size > 0;
  }

  /** Call it before each write to a key. `held` reads its present row. */
  keep(kind: Kind, key: string, held: () => Row | undefined): void {
    for (const scan of this.#open) scan.keep(kind, key, held);
    this.moments.keep(kind, key, held);
  }

  #add(keeper: Keeper, kinds: readonly Kind[]): void {
    for (const kind of kinds) this.#tellUnflushed(keeper, kind);
    this.#open.add(keeper);
  }

  #tellUnflushed(keeper: Keeper, kind: Kind): void {
    for (const [key, row] of this.unflushed?.of(kind) ?? []) keeper.keep(kind, key, () => row);
  }
}
