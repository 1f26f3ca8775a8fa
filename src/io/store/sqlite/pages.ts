import { expectSound, type StoredRow } from './checksum.ts';
import type { PageReader } from '../snapshot.ts';
import type { Statement } from './sql.ts';
import type { Kind } from '../../../state/kinds.ts';
import { PageSize } from '../../../state/scan-rows.ts';
import type { KeyRow, ScannedRow } from '../../../state/store.ts';

/** Keys in a page without values, for each row of one with values. */
const keysPerRow = 4;

/** About a millisecond of work. */
const pageBytesMax = 256 * 1024;

/** Larger values are read one by one, so that a page of them holds no more than it may. */
const smallBytesMax = 4096;

/** The numbers of a row, in the order of a page. A size of -1 is a tombstone, and a checksum of -1 is none. */
const numberColumns = `coalesce(length(value), -1), create_index, modify_index, term, timeline, stamp, born, origin, seq, beside,
  coalesce(checksum, -1)`;
const numbersPerRow = 11;

const ofRange = 'FROM registers WHERE kind = ? AND key >= ?';

/**
 * Reads pages of a range. SQLite puts all rows of a page into one text and one blob: to fetch them one by one would take four
 * times as long.
 */
export class SqlitePages {
  readonly #statement: (sql: string) => Statement;
  readonly #rowsPerPage: number;

  constructor(statement: (sql: string) => Statement, rowsPerPage = 250) {
    this.#statement = statement;
    this.#rowsPerPage = rowsPerPage;
  }

  /** For the pages of one scan of keys. */
  sizeOfKeyPages(): PageSize {
    return new PageSize(keysPerRow * this.#rowsPerPage);
  }

  /** Reads the pages of one snapshot's scan. After a page that has reached the end of the range, SQLite is not asked again. */
  rowPages(kind: Kind, to: string | undefined, isLive: boolean): PageReader<ScannedRow> {
    const size = new PageSize(this.#rowsPerPage);
    let isAtEnd = false;
    return (from) => {
      if (isAtEnd) return [];
      const asked = size.rows;
      const { rows, found } = this.#rows(kind, from, to, size, isLive);
      isAtEnd = found < asked && rows.length === found;
      return rows;
    };
  }

  /** The first rows of a range, about `pageBytesMax` at most, and at least one. `found` includes those that did not fit. */
  #rows(
    kind: Kind,
    from: string,
    to: string | undefined,
    pageSize: PageSize,
    isLive: boolean,
  ): { readonly rows: readonly ScannedRow[]; readonly found: number } {
    const [keys, ixs, numbers, values] = this.#page(
      "json_group_array(key), json_group_array(ix), '[' || group_concat(numbers) || ']', " +
        "CAST(group_concat(small, '') AS BLOB)",
      `key, ix, concat_ws(',', ${numberColumns}) AS numbers,
       CASE WHEN length(value) <= ${smallBytesMax} THEN value END AS small`,
      kind,
      from,
      to,
      pageSize.rows,
      isLive,
    ) as [string, string, string | null, Uint8Array | null];
    const rows: ScannedRow[] = [];
    if (numbers === null) return { rows, found: 0 };
    const facts = JSON.parse(numbers) as number[];
    let passed = 0;
    for (let at = 0; at < facts.length; at += numbersPerRow) passed += Math.max(0, facts[at] as number);
    const found = facts.length / numbersPerRow;
    pageSize.passed(found, passed);
    const secondaryKeys = JSON.parse(ixs) as (string | null)[];
    let at = 0;
    let bytes = 0;
    for (const key of JSON.parse(keys) as string[]) {
      const first = numbersPerRow * rows.length;
      const size = facts[first] as number;
      let value: Uint8Array | null = null;
      if (size > smallBytesMax) {
        if (bytes + size > pageBytesMax && rows.length > 0) break;
        value = this.#value(kind, key);
      } else if (size >= 0) {
        value = (values ?? none).subarray(at, (at += size));
      }
      bytes += size;
      const row = storedRow({ kind, key, value, ix: secondaryKeys[rows.length] ?? null }, facts, first);
      expectSound(row);
      rows.push({ key, value, born: row.born, createIndex: row.createIndex, modifyIndex: row.modifyIndex });
    }
    return { rows, found };
  }

  /** The first keys of a range, tombstones included. */
  keys(
    kind: Kind,
    from: string,
    to: string | undefined,
    pageSize: PageSize,
    limit = Infinity,
  ): readonly KeyRow[] {
    const [keys, numbers, passed] = this.#page(
      "json_group_array(key), '[' || group_concat(modify_index || ',' || live) || ']', total(size)",
      'key, modify_index, value IS NOT NULL AS live, length(value) AS size',
      kind,
      from,
      to,
      Math.min(limit, pageSize.rows),
    ) as [string, string | null, number];
    if (numbers === null) return [];
    const facts = JSON.parse(numbers) as number[];
    pageSize.passed(facts.length / 2, passed);
    return (JSON.parse(keys) as string[]).map((key, at) => ({
      key,
      live: facts[2 * at + 1] === 1,
      modifyIndex: facts[2 * at] as number,
    }));
  }

  #page(
    groups: string,
    columns: string,
    kind: Kind,
    from: string,
    to: string | undefined,
    limit: number,
    isLive = false,
  ): unknown {
    const end = (to === undefined ? '' : ' AND key < ?') + (isLive ? ' AND value IS NOT NULL' : '');
    const sql = `SELECT ${groups} FROM (SELECT ${columns} ${ofRange}${end} ORDER BY key LIMIT ?)`;
    const statement = this.#statement(sql).raw();
    return to === undefined ? statement.get(kind, from, limit) : statement.get(kind, from, to, limit);
  }

  #value(kind: Kind, key: string): Uint8Array {
    const sql = 'SELECT value FROM registers WHERE kind = ? AND key = ?';
    return this.#statement(sql).pluck().get(kind, key) as Uint8Array;
  }
}

/** `first`: where the row's `numberColumns` begin. */
function storedRow(
  { kind, key, value, ix }: Pick<StoredRow, 'kind' | 'key' | 'value' | 'ix'>,
  numbers: readonly number[],
  first: number,
): StoredRow {
  const at = (column: number): number => numbers[first + column] as number;
  return {
    kind,
    key,
    value,
    ix,
    createIndex: at(1),
    modifyIndex: at(2),
    term: at(3),
    timeline: at(4),
    stamp: at(5),
    born: at(6),
    origin: at(7),
    seq: at(8),
    beside: at(9),
    checksum: at(10) < 0 ? null : at(10),
  };
}

const none = new Uint8Array();
