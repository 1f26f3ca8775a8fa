import type { Scan } from './store.ts';

/** The rows of a scan. A page is read when its first row is needed. */
export function* rowsOf<T>(scan: Scan<T>): Generator<T, void, void> {
  for (let page = scan.next(); page !== undefined; page = scan.next()) yield* page;
}
