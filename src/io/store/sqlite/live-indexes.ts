import { Kind } from '../../../state/kinds.ts';

// Partial indexes that let reads pass the tombstones of sessions and their like, and passing checks. They belong to no version
// of the schema, and a database without them, such as an archive, is
// only slower.

interface LiveIndex {
  readonly columns: string;
  readonly kinds: readonly Kind[];
  readonly condition: string;
}

/** The strings `status` and `passing` in MessagePack, and `type` followed by `session`. */
const [status, passing, typeSession] = ['a6737461747573', 'a770617373696e67', 'a474797065a773657373696f6e'];
const afterStatus = `substr(value, instr(value, x'${status}') + ${status.length / 2})`;

const indexes = {
  live_rows: {
    columns: 'kind, key',
    kinds: [Kind.session, Kind.node, Kind.acl, Kind.groupLockDelay, Kind.groupLockIntent],
    condition: 'value IS NOT NULL',
  },
  live_rows_by_ix: {
    columns: 'kind, ix, key',
    kinds: [Kind.kv, Kind.session],
    condition: 'ix IS NOT NULL AND value IS NOT NULL',
  },
  deleted_rows_by_ix: {
    columns: 'kind, ix, modify_index',
    kinds: [Kind.session],
    condition: 'ix IS NOT NULL AND value IS NULL',
  },
  suspect_or_session_checks: {
    columns: 'kind, key',
    kinds: [Kind.check],
    // The tags `status` and `passing` have the same bytes as the field. So a check surely passes only if it has `status` once.
    condition: `(instr(${afterStatus}, x'${passing}') <> 1 OR instr(${afterStatus}, x'${status}') > 0 OR instr(value, x'${typeSession}') > 0)`,
  },
} satisfies Record<string, LiveIndex>;

export type LiveIndexName = keyof typeof indexes;

/**
 * Without `value` among the columns of the index, SQLite looks up each tombstone in the table. Such a look-up reads every large value
 * on its way through the tree, so next to them a count of 10,000 tombstones would take over a second.
 */
const createTombstonesSql =
  'CREATE INDEX IF NOT EXISTS whole_tombstones ON registers (modify_index, value) WHERE value IS NULL;';

export const createLiveIndexesSql = Object.entries(indexes)
  .map(
    ([name, index]) =>
      `CREATE INDEX IF NOT EXISTS ${name} ON registers (${index.columns}) WHERE ${whereOf(index)};`,
  )
  // A database of release 0.8 has this one in place of `suspect_or_session_checks`.
  .concat(createTombstonesSql, 'DROP INDEX IF EXISTS suspect_checks;')
  .join('\n');

/** What follows FROM in a query for the rows of a kind that meet an index's condition. `present`: the indexes of the database. */
export function rowsBy(name: LiveIndexName, kind: Kind, present: ReadonlySet<string>): string {
  const index: LiveIndex = indexes[name];
  return present.has(name) && index.kinds.includes(kind)
    ? `registers INDEXED BY ${name} WHERE ${whereOf(index)}`
    : `registers WHERE ${index.condition}`;
}

/** With `IN` and more than two kinds, SQLite would build a table of them for every row that is written. */
function whereOf({ kinds, condition }: LiveIndex): string {
  return `(${kinds.map((kind) => `+kind = ${kind}`).join(' OR ')}) AND ${condition}`;
}
