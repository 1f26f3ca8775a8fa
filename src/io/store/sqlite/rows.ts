import { Kind } from '../../../state/kinds.ts';
import type { Among, Row } from '../../../state/store.ts';
import { checksumOf } from './checksum.ts';

// Rows as SQLite gives and takes them.

export const columns =
  'kind, key, term, timeline, stamp, born, origin, seq, beside, ix, create_index AS createIndex, modify_index AS modifyIndex, value, checksum';

/** Left to itself, SQLite prefers the primary key, and reads all rows of the kind. */
export const byIx = 'registers INDEXED BY registers_by_ix';

/** A write changes a page of its table and two of an index, beside the pages of a long value. */
export const [pagesPerWrite, pageBytes] = [3, 4096];

export const getSql = `SELECT ${columns} FROM registers WHERE kind = ? AND key = ?`;

export const pageByIxSql = `SELECT ${columns} FROM ${byIx} WHERE kind = ? AND ix = ? AND key >= ? ORDER BY key LIMIT ?`;

/** SQLite uses a partial index only for a query that repeats its condition. */
export const isNodePart = `kind IN (${Kind.service}, ${Kind.check})`;
export const isInLiveRange = `${isNodePart} AND (value IS NOT NULL OR ix IS NULL)`;

export const livePageByIxSql = `SELECT ${columns} FROM registers INDEXED BY live_parts_by_ix
  WHERE ${isNodePart} AND value IS NOT NULL AND kind = ? AND ix = ? AND key >= ? ORDER BY key LIMIT ?`;

interface Query {
  readonly sql: string;
  readonly parameters: readonly unknown[];
}

export function rangeQuery(
  kind: Kind,
  from: string,
  to: string | undefined,
  limit?: number,
  isLive = false,
): Query {
  const rows = isLive ? `registers INDEXED BY live_parts WHERE ${isInLiveRange} AND` : 'registers WHERE';
  const sql =
    `SELECT ${columns} FROM ${rows} kind = ? AND key >= ?${to === undefined ? '' : ' AND key < ?'}` +
    ` ORDER BY key${limit === undefined ? '' : ' LIMIT ?'}`;
  return { sql, parameters: [kind, from, to, limit].filter((each) => each !== undefined) };
}

/** See `PresentRows.tombstonesAmong`. */
export function tombstonesQuery(kind: Kind, among: Among, limit: number): Query {
  const [rows, parameters] =
    typeof among === 'string'
      ? [`INDEXED BY deleted_parts_by_ix WHERE ${isNodePart} AND ix = ?`, [among]]
      : among.to === undefined
        ? ['WHERE key >= ?', [among.from]]
        : ['WHERE key >= ? AND key < ?', [among.from, among.to]];
  // The plus keeps SQLite from the index of all tombstones.
  const order = typeof among === 'string' ? 'modify_index' : '+modify_index';
  const sql = `SELECT key, modify_index AS modifyIndex FROM registers ${rows} AND kind = ? AND value IS NULL ORDER BY ${order} DESC LIMIT ?`;
  return { sql, parameters: [...parameters, kind, limit] };
}

export const putSql = `INSERT INTO registers (kind, key, term, timeline, stamp, born, origin, seq, beside, ix, create_index, modify_index, value, checksum)
  VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT (kind, key) DO UPDATE SET
  term = excluded.term, timeline = excluded.timeline, stamp = excluded.stamp, born = excluded.born,
  origin = excluded.origin, seq = excluded.seq, beside = excluded.beside, ix = excluded.ix,
  create_index = excluded.create_index, modify_index = excluded.modify_index, value = excluded.value, checksum = excluded.checksum`;

export function putParameters(row: Row, value: Uint8Array | null): unknown[] {
  const { kind, key, term, timeline, stamp, born, origin, seq, beside, ix, createIndex, modifyIndex } = row;
  return [
    kind,
    key,
    term,
    timeline,
    stamp,
    born,
    origin,
    seq,
    beside,
    ix,
    createIndex,
    modifyIndex,
    value,
    checksumOf(row),
  ];
}

/** V8 keeps up to 64 bytes on its heap, and gives them memory of their own when SQLite looks at them. A copy costs less. */
const smallValues = Array.from({ length: 65 }, (_, length) => new Uint8Array(new ArrayBuffer(length)));

/** The same bytes, until the next call. */
export function offHeap(value: Uint8Array): Uint8Array {
  const copy = smallValues[value.length];
  copy?.set(value);
  return copy ?? value;
}
