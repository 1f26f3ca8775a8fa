import type { Kind } from './kinds.ts';
import type { ReadView, Row, Scan } from './store.ts';

/** The rows of a scan. A page is read when its first row is needed. */
export function* rowsOf<T>(scan: Scan<T>): Generator<T, void, void> {
  for (let page = scan.next(); page !== undefined; page = scan.next()) yield* page;
}

/** A value may have half a megabyte. */
const rowsPerPage = 32;

/** The rows of a range, read page by page, so that the store may change between two rows. Default: all of the kind. */
export function* rowsInPages(view: ReadView, kind: Kind, from = '', to?: string): Generator<Row, void, void> {
  for (let next = from; ;) {
    const rows = [...view.range(kind, next, to, rowsPerPage)];
    yield* rows;
    const last = rows[rowsPerPage - 1];
    if (last === undefined) return;
    next = `${last.key}\0`;
  }
}
