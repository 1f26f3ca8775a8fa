import type { Kind } from './kinds.ts';
import type { ReadView, Row, Scan } from './store.ts';

/** The pages of a scan, which is closed when the loop over them ends. */
export function* scannedPages<T>(scan: Scan<T>): Generator<readonly T[], void, void> {
  try {
    for (let page = scan.next(); page !== undefined; page = scan.next()) yield page;
  } finally {
    scan.close();
  }
}

/** The rows of a scan. A page is read when its first row is needed. */
export function* rowsOf<T>(scan: Scan<T>): Generator<T, void, void> {
  for (const page of scannedPages(scan)) yield* page;
}

/** SQLite reads the values of all rows that it passes, also where nobody asks for them: so many bytes at once. */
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

  /** `bytes`: of the values of all rows that SQLite passed. */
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
