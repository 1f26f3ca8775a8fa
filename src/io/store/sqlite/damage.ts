import type { Row } from '../../../state/store.ts';
import { isSound, type StoredRow } from './checksum.ts';
import { columns, putParameters, putSql } from './rows.ts';
import type { Sql } from './sql.ts';

// Finds and removes rows that do not fit their checksums. Any of their fields may be wrong, the key too.

export function damagedRows(db: Sql): readonly Row[] {
  const damaged: Row[] = [];
  for (const row of db.prepare(`SELECT ${columns} FROM registers`).iterate() as Iterable<StoredRow>)
    if (!isSound(row)) damaged.push(row);
  return damaged;
}

/** Writes the table and its indexes anew, since a row with a damaged key cannot be found by that key. Call it in a transaction. */
export function keepSoundRows(db: Sql): void {
  db.prepare(`CREATE TABLE old_registers AS SELECT ${columns} FROM registers`).run();
  db.prepare('DELETE FROM registers').run();
  const page = db.prepare('SELECT rowid AS id, * FROM old_registers WHERE rowid > ? ORDER BY rowid LIMIT 64');
  const put = db.prepare(putSql);
  for (let after = 0; ;) {
    const rows = page.all(after) as (StoredRow & { readonly id: number })[];
    for (const row of rows) if (isSound(row)) put.run(...putParameters(row, row.value));
    const last = rows.at(-1);
    if (last === undefined) break;
    after = last.id;
  }
  db.prepare('DROP TABLE old_registers').run();
}
