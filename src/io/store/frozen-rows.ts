import { assert, must } from '../../kernel/assert.ts';
import { compareUtf8 } from '../../kernel/utf8-order.ts';
import type { Kind } from '../../state/kinds.ts';
import type { FrozenView, ReadView, Row } from '../../state/store.ts';

/** The rows as they are now. */
export interface PresentRows extends Pick<ReadView, 'get' | 'tableIndex'> {
  range(kind: Kind, from: string, to: string | undefined, limit: number): Iterable<Row>;
  byIndex(kind: Kind, ix: string, from: string, limit: number): Iterable<Row>;
}

/** SQLite reads so many rows in some tenths of a millisecond. */
const rowsPerPage = 64;

/** What writes have replaced in one kind. Lists are ordered by key. */
interface Replaced {
  readonly tableIndex: number;
  /** Undefined: the key had no row. */
  readonly byKey: Map<string, Row | undefined>;
  readonly rows: Row[];
  readonly byIx: Map<string, Row[]>;
}

/** Reads the present rows, and puts back those that writes have replaced. The store tells it of each (`keep`). */
export class FrozenRows implements FrozenView {
  readonly #present: PresentRows;
  readonly #replaced = new Map<Kind, Replaced>();
  readonly close: () => void;

  constructor(kinds: readonly Kind[], present: PresentRows, close: () => void) {
    this.#present = present;
    this.close = close;
    for (const kind of kinds) {
      this.#replaced.set(kind, {
        tableIndex: present.tableIndex(kind),
        byKey: new Map(),
        rows: [],
        byIx: new Map(),
      });
    }
  }

  /** A write is about to change this key. `held` reads its present row. */
  keep(kind: Kind, key: string, held: () => Row | undefined): void {
    const replaced = this.#replaced.get(kind);
    if (replaced === undefined || replaced.byKey.has(key)) return;
    const row = held();
    replaced.byKey.set(key, row);
    if (row === undefined) return;
    insert(replaced.rows, row);
    if (row.ix !== null) replaced.byIx.set(row.ix, insert(replaced.byIx.get(row.ix) ?? [], row));
  }

  tableIndex(kind: Kind): number {
    return this.#of(kind).tableIndex;
  }

  get(kind: Kind, key: string): Row | undefined {
    const { byKey } = this.#of(kind);
    return byKey.has(key) ? byKey.get(key) : this.#present.get(kind, key);
  }

  range(kind: Kind, from: string, to: string | undefined): Iterable<Row> {
    return this.#pages(kind, from, to);
  }

  byIndex(kind: Kind, ix: string): Iterable<Row> {
    return this.#pages(kind, '', undefined, ix);
  }

  *#pages(kind: Kind, first: string, to: string | undefined, ix?: string): Iterable<Row> {
    const { byKey, rows, byIx } = this.#of(kind);
    for (let from: string | undefined = first; from !== undefined;) {
      const page: readonly Row[] = Array.from(
        ix === undefined
          ? this.#present.range(kind, from, to, rowsPerPage)
          : this.#present.byIndex(kind, ix, from, rowsPerPage),
      );
      const next = page.length < rowsPerPage ? undefined : `${must(page.at(-1)).key}\0`;
      const old = ix === undefined ? rows : (byIx.get(ix) ?? []);
      yield* byKey.size === 0
        ? page
        : page
            .filter(({ key }) => !byKey.has(key))
            .concat(old.slice(countBefore(old, from), countBefore(old, next ?? to)))
            .toSorted((a, b) => compareUtf8(a.key, b.key));
      from = next;
    }
  }

  #of(kind: Kind): Replaced {
    const replaced = this.#replaced.get(kind);
    assert(replaced !== undefined, 'only frozen kinds can be read');
    return replaced;
  }
}

function insert(rows: Row[], row: Row): Row[] {
  rows.splice(countBefore(rows, row.key), 0, row);
  return rows;
}

/** How many of the ordered rows come before this key. Undefined stands behind all keys. */
function countBefore(rows: readonly Row[], key: string | undefined): number {
  if (key === undefined) return rows.length;
  let [low, high] = [0, rows.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareUtf8(must(rows[middle]).key, key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}
