import { must } from '../kernel/assert.ts';
import { prefixEnd } from '../kernel/utf8-order.ts';
import { Kind } from './kinds.ts';
import type { KeyRange, KeyRow, ReadView, Row, Scan, ScannedRow, Snapshot } from './store.ts';

/** Runs steps on a snapshot, which is taken at the first of them and closed after the last. */
export function* inSnapshot<Y, T>(
  view: ReadView,
  steps: (snapshot: Snapshot) => Generator<Y, T, void>,
): Generator<Y, T, void> {
  const snapshot = view.snapshot();
  try {
    return yield* steps(snapshot);
  } finally {
    snapshot.close();
  }
}

/** The KV keys below a prefix. */
export function keysBelow(prefix: string): KeyRange {
  return { kind: Kind.kv, from: prefix, to: prefixEnd(prefix) };
}

/** The pages of a range as it is when the first one is read. The snapshot is closed when the loop over the pages ends. */
export function scanRows(view: ReadView, range: KeyRange): Generator<readonly ScannedRow[], void, void> {
  return scanOnce(view, range, (snapshot) => snapshot.scan(range.kind, range.from, range.to));
}

/** As `scanRows`, without values. */
export function scanKeys(view: ReadView, range: KeyRange): Generator<readonly KeyRow[], void, void> {
  return scanOnce(view, range, (snapshot) => snapshot.scanKeys(range.kind, range.from, range.to));
}

function* scanOnce<T extends { readonly key: string }>(
  view: ReadView,
  range: KeyRange,
  open: (snapshot: Snapshot) => Scan<T>,
): Generator<readonly T[], void, void> {
  const snapshot = view.snapshot(range);
  try {
    const scan = open(snapshot);
    for (let page = scan.nextPage(); page !== undefined; page = scan.nextPage()) {
      snapshot.forgetBefore(`${must(page.at(-1)).key}\0`);
      yield page;
    }
  } finally {
    snapshot.close();
  }
}

/** The rows of these pages. */
export function* rowsOf<T>(pages: Iterable<readonly T[]>): Generator<T, void, void> {
  for (const page of pages) yield* page;
}

/** SQLite reads the values of all rows that it passes, even if nobody asks for them. This limits the bytes that it passes for one page. */
const passedBytesMax = 512 * 1024;

/** How many rows the next page of a scan has: fewer where values are large. */
export class PageSize {
  readonly #rowsMax: number;
  #rows: number;

  constructor(rowsMax: number) {
    this.#rowsMax = rowsMax;
    this.#rows = Math.min(rowsMax, 16);
  }

  get rows(): number {
    return this.#rows;
  }

  /** `bytes`: the size of the values of all rows that SQLite passed. */
  passed(rows: number, bytes: number): void {
    const fitting = Math.floor((passedBytesMax * rows) / (bytes + 1));
    this.#rows = Math.min(Math.max(fitting, 1), 4 * this.#rows, this.#rowsMax);
  }
}

/** The rows of a range, tombstones included, in pages of `rowsMax` at most. The store may change between two pages. */
export function* pagesOf(
  view: ReadView,
  kind: Kind,
  from: string,
  to: string | undefined,
  rowsMax: number,
): Generator<readonly Row[], void, void> {
  const size = new PageSize(rowsMax);
  for (let next = from; ;) {
    const page = [...view.range(kind, next, to, size.rows)];
    const last = page[size.rows - 1];
    yield page;
    if (last === undefined) return;
    size.passed(
      page.length,
      page.reduce((bytes, { value }) => bytes + (value?.length ?? 0), 0),
    );
    next = `${last.key}\0`;
  }
}

/** As `pagesOf`, row by row. Default: all of the kind. */
export function* rowsInPages(view: ReadView, kind: Kind, from = '', to?: string): Generator<Row, void, void> {
  for (const page of pagesOf(view, kind, from, to, 32)) yield* page;
}
