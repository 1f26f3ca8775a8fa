import { assert, must } from '../../kernel/assert.ts';
import { compareUtf8 } from '../../kernel/utf8-order.ts';
import type { Steps } from '../../kernel/steps.ts';
import { Kind } from '../../state/kinds.ts';
import type {
  Among,
  KeyRange,
  KeyRow,
  Projected,
  Projection,
  Row,
  Scan,
  ScannedRow,
  Snapshot,
} from '../../state/store.ts';
import { BeforeImages, isWithin } from './before-images.ts';
import type { Projections } from './projections.ts';

/** Reads the next rows of a range from a key on: as many as take about a millisecond, and `limit` at most. None: the range ends. */
export type PageReader<T> = (from: string, limit?: number) => readonly T[];

/** The newest state of a store. */
export interface PresentRows {
  /** By kind, with holes. */
  readonly tableIndexes: readonly number[];
  get(kind: Kind, key: string): Row | undefined;
  /** `isLive`, here and below: as `RowView.liveRange`, `RowView.liveByIndex` and `Snapshot.scanLive`. */
  range(kind: Kind, from: string, to: string | undefined, limit: number, isLive: boolean): readonly Row[];
  byIndex(kind: Kind, ix: string, from: string, limit: number, isLive: boolean): readonly Row[];
  live(kind: Kind, from: string, to: string | undefined, limit: number): readonly Row[];
  suspectChecks(from: string, limit: number): readonly Row[];
  rowPages(kind: Kind, to: string | undefined, isLive: boolean): PageReader<ScannedRow>;
  /** The newest first. */
  tombstonesAmong(kind: Kind, among: Among, limit: number): readonly Pick<Row, 'key' | 'modifyIndex'>[];
  keyPages(kind: Kind, to: string | undefined): PageReader<KeyRow>;
}

/** SQLite reads this many whole rows in some tenths of a millisecond. */
const rowsPerPage = 64;

/**
 * Reads the present rows, and puts back those that writes have replaced since it was taken.
 *
 *                         store          snapshot keeps   snapshot shows
 *     take the snapshot   a=1 b=1        nothing          a=1 b=1
 *     PUT b=2             a=1 b=2        b=1              a=1 b=1
 *     PUT b=3, PUT c=1    a=1 b=3 c=1    b=1, no c        a=1 b=1
 *
 * SQLite's own snapshots would not do: a slow reader would pin the log, they would show the unflushed commit, and `-dev` has no
 * second connection.
 */
export class StoreSnapshot implements Snapshot {
  /** By kind, with holes. */
  readonly tableIndexes: readonly number[];
  readonly close: () => void;
  readonly #present: PresentRows;
  readonly #projections: Projections;
  readonly #images = new Map<Kind, BeforeImages>();
  /** Undefined: everything. */
  #scope: KeyRange | undefined;

  constructor(
    present: PresentRows,
    projections: Projections,
    tableIndexes: readonly number[],
    scope: KeyRange | undefined,
    close: () => void,
  ) {
    this.#present = present;
    this.#projections = projections;
    this.tableIndexes = tableIndexes;
    this.#scope = scope;
    this.close = close;
  }

  /** A write is about to replace this row, which `read` returns. Returns whether the snapshot had to keep it. */
  keep(kind: Kind, key: string, read: () => Row | undefined): boolean {
    const scope = this.#scope;
    if (scope !== undefined && (scope.kind !== kind || !isWithin(key, scope.from, scope.to))) return false;
    let images = this.#images.get(kind);
    if (images === undefined) this.#images.set(kind, (images = new BeforeImages()));
    if (images.has(key)) return false;
    images.add(key, read());
    return true;
  }

  /** Moves this snapshot back to where an earlier one is. With several, begin with the earliest. */
  rewindTo(earlier: StoreSnapshot): void {
    for (const [kind, images] of earlier.#images) {
      for (const [key, row] of images.entries()) this.keep(kind, key, () => row);
    }
  }

  /** The keys that were written since it was taken. */
  writtenKeys(kind: Kind): string[] {
    return Array.from(this.#images.get(kind)?.entries() ?? [], ([key]) => key);
  }

  forgetBefore(key: string): void {
    const scope = must(this.#scope, 'only the snapshot of a range can forget');
    if (compareUtf8(key, scope.from) <= 0) return;
    this.#scope = { ...scope, from: key };
    this.#images.get(scope.kind)?.forgetBefore(key);
  }

  tableIndex(kind: Kind): number {
    return this.tableIndexes[kind] ?? 0;
  }

  get(kind: Kind, key: string): Row | undefined {
    const images = this.#imagesOf(kind);
    return images?.has(key) === true ? images.get(key) : this.#present.get(kind, key);
  }

  range(kind: Kind, from: string, to: string | undefined, limit = Infinity): Iterable<Row> {
    return this.#rows(kind, from, to, limit, undefined);
  }

  live(kind: Kind, from = '', to?: string): Iterable<Row> {
    const pages: PageReader<Row> = (next) => this.#present.live(kind, next, to, rowsPerPage);
    return this.#scan(kind, from, to, pages, (row) => (row.value === null ? [] : row));
  }

  byIndex(kind: Kind, ix: string): Iterable<Row> {
    return this.#rows(kind, '', undefined, Infinity, ix);
  }

  liveByIndex(kind: Kind, ix: string): Iterable<Row> {
    return this.#rows(kind, '', undefined, Infinity, ix, true);
  }

  liveRange(kind: Kind, from: string, to: string | undefined): Iterable<Row> {
    return this.#rows(kind, from, to, Infinity, undefined, true);
  }

  suspectChecks(): Iterable<Row> {
    const pages: PageReader<Row> = (next) => this.#present.suspectChecks(next, rowsPerPage);
    return this.#scan(Kind.check, '', undefined, pages, (row) => (row.value === null ? [] : row));
  }

  project<T, R extends Pick<Row, 'key'>>(projection: Projection<T, R>): Steps<Projected<T>> {
    assert(this.#scope === undefined, 'a projection needs a snapshot of everything');
    return this.#projections.read(this, projection);
  }

  deletedIndex(kind: Kind, among: Among): number {
    const images = this.#imagesOf(kind);
    const unchanged = this.#present
      .tombstonesAmong(kind, among, (images?.size ?? 0) + 1)
      .find(({ key }) => images?.has(key) !== true);
    const old =
      typeof among === 'string' ? images?.withIx(among, '', undefined) : images?.within(among.from, among.to);
    return (old ?? []).reduce(
      (highest, { value, modifyIndex }) => (value === null ? Math.max(highest, modifyIndex) : highest),
      unchanged?.modifyIndex ?? 0,
    );
  }

  /** As `ReadView.indexed`, from the rows that have a secondary key now. */
  indexed(kind: Kind, present: readonly Row[]): readonly Row[] {
    const images = this.#imagesOf(kind);
    const old = images?.within('', undefined).filter(({ ix, value }) => ix !== null && value !== null) ?? [];
    return images?.restore(present, old) ?? present;
  }

  scan(kind: Kind, from = '', to?: string): Scan<ScannedRow> {
    return this.#scan(kind, from, to, this.#present.rowPages(kind, to, false), (row) => row);
  }

  scanLive(kind: Kind): Scan<ScannedRow> {
    const pages = this.#present.rowPages(kind, undefined, true);
    return this.#scan(kind, '', undefined, pages, (row) => (row.value === null ? [] : row));
  }

  scanKeys(kind: Kind, from = '', to?: string): Scan<KeyRow> {
    return this.#scan(kind, from, to, this.#present.keyPages(kind, to), keyRowOf);
  }

  *#rows(
    kind: Kind,
    first: string,
    to: string | undefined,
    limit: number,
    ix: string | undefined,
    isLive = false,
  ): Iterable<Row> {
    const size = Math.min(limit, rowsPerPage);
    let left = limit;
    for (let from: string | undefined = first; from !== undefined && left > 0;) {
      const page: readonly Row[] =
        ix === undefined
          ? this.#present.range(kind, from, to, size, isLive)
          : this.#present.byIndex(kind, ix, from, size, isLive);
      const next = page.length < size ? undefined : keyAfter(page);
      const images = this.#imagesOf(kind);
      const old = ix === undefined ? images?.within(from, next ?? to) : images?.withIx(ix, from, next);
      const rows = images?.restore(page, (isLive ? old?.filter(isInLiveRange) : old) ?? []) ?? page;
      yield* rows.length > left ? rows.slice(0, left) : rows;
      left -= rows.length;
      from = next;
    }
  }

  #scan<T extends { readonly key: string }>(
    kind: Kind,
    first: string,
    to: string | undefined,
    readPage: PageReader<T>,
    shown: (row: Row) => T | [],
  ): Scan<T> {
    let from: string | undefined = first;
    const nextPage = (limit?: number): readonly T[] | undefined => {
      while (from !== undefined) {
        const page = readPage(from, limit);
        const next = page.length === 0 ? undefined : keyAfter(page);
        const images = this.#imagesOf(kind);
        const rows = images?.restore(page, images.within(from, next ?? to).flatMap(shown)) ?? page;
        from = next;
        if (rows.length > 0) return rows;
      }
      return undefined;
    };
    return {
      nextPage,
      skipTo: (key) => {
        if (key === undefined || (from !== undefined && compareUtf8(key, from) > 0)) from = key;
      },
      *[Symbol.iterator]() {
        for (let page = nextPage(); page !== undefined; page = nextPage()) yield* page;
      },
    };
  }

  #imagesOf(kind: Kind): BeforeImages | undefined {
    assert((this.#scope?.kind ?? kind) === kind, 'a snapshot of a range shows no other kind');
    return this.#images.get(kind);
  }
}

/** See `RowView.liveRange`. */
export function isInLiveRange({ value, ix }: Row): boolean {
  return value !== null || ix === null;
}

export function keyRowOf({ key, value, modifyIndex }: Row): KeyRow {
  return { key, live: value !== null, modifyIndex };
}

function keyAfter(page: readonly { readonly key: string }[]): string {
  return `${must(page.at(-1)).key}\0`;
}
