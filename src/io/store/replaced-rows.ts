import { compareUtf8 } from '../../kernel/utf8-order.ts';
import type { Kind } from '../../state/kinds.ts';
import type { Row } from '../../state/store.ts';

const none: ReadonlyMap<string, Row | undefined> = new Map();

/** What one transaction has replaced. Readers get these rows until the transaction is on disk. */
export class ReplacedRows {
  /** By kind, with holes. */
  readonly tableIndexes: readonly number[];
  readonly #byKind = new Map<Kind, Map<string, Row | undefined>>();

  constructor(tableIndexes: readonly number[]) {
    this.tableIndexes = tableIndexes;
  }

  /** A write is about to change this key. `held` reads its present row. */
  keep(kind: Kind, key: string, held: () => Row | undefined): void {
    let rows = this.#byKind.get(kind);
    if (rows === undefined) this.#byKind.set(kind, (rows = new Map()));
    if (!rows.has(key)) rows.set(key, held());
  }

  /** By key. Undefined: the key had no row. */
  of(kind: Kind): ReadonlyMap<string, Row | undefined> {
    return this.#byKind.get(kind) ?? none;
  }

  /**
   * What a query would have found before the transaction, ordered by key. `present`: what it finds now. `matches`: its condition.
   * `shown`: what it answers of a row.
   */
  restore<T extends { readonly key: string }>(
    kind: Kind,
    present: T[],
    matches: (row: Row) => boolean,
    shown: (row: Row) => T,
  ): T[] {
    const replaced = this.of(kind);
    if (replaced.size === 0) return present;
    const rows = present.filter(({ key }) => !replaced.has(key));
    const kept = rows.length;
    for (const row of replaced.values()) if (row !== undefined && matches(row)) rows.push(shown(row));
    return rows.length === kept ? rows : rows.toSorted((a, b) => compareUtf8(a.key, b.key));
  }
}

/** The condition of a range. */
export function isWithin(from: string, to: string | undefined): (row: Row) => boolean {
  return ({ key }) => compareUtf8(key, from) >= 0 && (to === undefined || compareUtf8(key, to) < 0);
}
