import { prefixEnd } from '../../../kernel/utf8-order.ts';
import { Kind } from '../../../state/kinds.ts';
import { rowBytes } from '../../../state/space.ts';
import type { Sql } from './sql.ts';

// The size of the live keys below some prefixes. Triggers count it, so the count follows rollbacks, merges and the thread of
// large commands. They belong to no version of the schema, and exist only while there are quotas.

const sizeOf = (row: string): string =>
  `coalesce(length(CAST(${row}.key AS BLOB)) + length(${row}.value) + ${rowBytes}, 0)`;

const triggers = [
  ['insert', 'NEW', `+ ${sizeOf('NEW')}`],
  ['update', 'NEW', `+ ${sizeOf('NEW')} - ${sizeOf('OLD')}`],
  ['delete', 'OLD', `- ${sizeOf('OLD')}`],
] as const;

export const prefixSizeSql = 'SELECT bytes FROM prefix_sizes WHERE prefix = ?';

/** Counts these prefixes anew, and no others from now on. Call it in a transaction. */
export function countPrefixes(db: Sql, prefixes: readonly string[]): void {
  for (const [event] of triggers) db.prepare(`DROP TRIGGER IF EXISTS prefix_sizes_${event}`).run();
  db.prepare('DROP TABLE IF EXISTS prefix_sizes').run();
  if (prefixes.length === 0) return;
  db.prepare('CREATE TABLE prefix_sizes (prefix TEXT PRIMARY KEY, bound, bytes INTEGER) WITHOUT ROWID').run();
  const count = db.prepare(`INSERT INTO prefix_sizes SELECT @prefix, @bound, total(${sizeOf('registers')})
    FROM registers WHERE kind = ${Kind.kv} AND key >= @prefix AND key < @bound`);
  // SQLite sorts a blob after every text.
  for (const prefix of prefixes) count.run({ prefix, bound: prefixEnd(prefix) ?? Buffer.of(0) });
  for (const [event, row, change] of triggers) {
    db.prepare(`CREATE TRIGGER prefix_sizes_${event} AFTER ${event} ON registers WHEN ${row}.kind = ${Kind.kv} BEGIN
      UPDATE prefix_sizes SET bytes = bytes ${change} WHERE prefix <= ${row}.key AND ${row}.key < bound; END`).run();
  }
}
