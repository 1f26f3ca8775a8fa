import type Database from 'better-sqlite3';
import type { Row } from '../../../state/store.ts';
import { checksumOf } from './checksum.ts';
import { createLiveIndexesSql } from './live-indexes.ts';
import { columns, isInLiveRange, isNodePart } from './rows.ts';
import { fatalFamily, remedyForDamage, UnusableDatabaseError } from './errors.ts';

// The tables of a gateway's database, and the migrations that bring an older file up to date.

/** Version of the tables below. An older database is migrated, a newer one refused. */
export const schemaVersion = 4;

/** `PRAGMA application_id`: marks the file as Grapevine's ("GRPV"). */
export const applicationId = 0x47525056;

const migrations: readonly string[] = [
  // 0 -> 1
  `CREATE TABLE meta (name TEXT PRIMARY KEY, value TEXT NOT NULL) STRICT, WITHOUT ROWID;
   CREATE TABLE registers (
     kind INTEGER NOT NULL,
     key TEXT NOT NULL,
     term INTEGER NOT NULL,
     timeline INTEGER NOT NULL,
     stamp INTEGER NOT NULL,
     born INTEGER NOT NULL,
     origin INTEGER NOT NULL,
     seq INTEGER NOT NULL,
     ix TEXT,
     create_index INTEGER NOT NULL,
     modify_index INTEGER NOT NULL,
     value BLOB,
     PRIMARY KEY (kind, key)
   ) STRICT, WITHOUT ROWID;
   CREATE INDEX registers_by_ix ON registers (kind, ix, key) WHERE ix IS NOT NULL;
   CREATE INDEX registers_by_dot ON registers (origin, seq) WHERE origin > 0;
   CREATE INDEX registers_tombstones ON registers (modify_index) WHERE value IS NULL;`,
  // 1 -> 2: logs of other gateways. Version 1 had one origin only, with ref 1, and had seen all of its log.
  `CREATE TABLE origins (
     ref INTEGER PRIMARY KEY,
     id TEXT NOT NULL UNIQUE,
     node_id TEXT NOT NULL,
     seen TEXT NOT NULL
   ) STRICT;
   INSERT INTO origins (ref, id, node_id, seen)
     SELECT 1, value, coalesce((SELECT value FROM meta WHERE name = 'node-id'), ''), ''
     FROM meta WHERE name = 'origin';
   ${setAsideTable('quarantine')}
   ${setAsideTable('conflicts')}`,
  // 2 -> 3: how many other registers an entry wrote. For older entries that is unknown, and taken to be none.
  'ALTER TABLE registers ADD COLUMN beside INTEGER NOT NULL DEFAULT 0;',
  // 3 -> 4: see `addChecksums`, and `RowView.liveByIndex`.
  `ALTER TABLE registers ADD COLUMN checksum INTEGER;
   CREATE INDEX IF NOT EXISTS live_parts ON registers (kind, key) WHERE ${isInLiveRange};
   CREATE INDEX IF NOT EXISTS live_parts_by_ix ON registers (kind, ix, key) WHERE ${isNodePart} AND value IS NOT NULL;
   CREATE INDEX IF NOT EXISTS deleted_parts_by_ix ON registers (kind, ix, modify_index) WHERE ${isNodePart} AND value IS NULL;`,
];

/** AUTOINCREMENT: an id is never used again, even when the last row was removed. */
function setAsideTable(name: string): string {
  return `CREATE TABLE ${name} (
     id INTEGER PRIMARY KEY AUTOINCREMENT,
     why TEXT NOT NULL,
     at INTEGER NOT NULL,
     zone TEXT NOT NULL,
     zone_term INTEGER NOT NULL,
     origin TEXT NOT NULL,
     seq INTEGER NOT NULL,
     kind INTEGER NOT NULL,
     key TEXT NOT NULL,
     term INTEGER NOT NULL,
     timeline INTEGER NOT NULL,
     stamp INTEGER NOT NULL,
     born INTEGER NOT NULL,
     ix TEXT,
     value BLOB,
     replayed INTEGER NOT NULL
   ) STRICT;
   CREATE INDEX ${name}_by_dot ON ${name} (origin, seq);`;
}

/** Returns the version, 0 for a new database. Throws when it is not Grapevine's, or of a newer version. */
export function readVersion(db: Database.Database, file: string): number {
  const id = db.pragma('application_id', { simple: true }) as number;
  const version = db.pragma('user_version', { simple: true }) as number;
  const tables = db
    .prepare("SELECT count(*) FROM sqlite_schema WHERE type = 'table'")
    .pluck()
    .get() as number;
  if (id !== applicationId && tables > 0) {
    throw new UnusableDatabaseError(
      `${file} is a SQLite database, but not Grapevine's: choose another data_dir`,
    );
  }
  if (version > schemaVersion) {
    throw new UnusableDatabaseError(
      `${file} was written by a newer Grapevine (data version ${version}, this one knows up to ${schemaVersion}): ` +
        `start that version again, or ${remedyForDamage}. That archive must be from this version or an earlier one`,
    );
  }
  return version;
}

/** Rows from before there were checksums are taken to be sound. */
function addChecksums(db: Database.Database): void {
  const page = db.prepare(
    `SELECT ${columns} FROM registers WHERE (kind, key) > (?, ?) ORDER BY kind, key LIMIT 64`,
  );
  const set = db.prepare('UPDATE registers SET checksum = ? WHERE kind = ? AND key = ?');
  for (
    let last: (Pick<Row, 'key'> & { readonly kind: number }) | undefined = { kind: -1, key: '' };
    last !== undefined;
  ) {
    const rows = page.all(last.kind, last.key) as Row[];
    for (const row of rows) set.run(checksumOf(row), row.kind, row.key);
    last = rows.at(-1);
  }
}

export function migrate(db: Database.Database, version: number, isArchive: boolean): void {
  // A light agent must be able to start on a full disk.
  if (version === schemaVersion) return;
  db.transaction(() => {
    for (const sql of migrations.slice(version)) db.exec(sql);
    if (version < 4 && !isArchive) addChecksums(db);
    db.pragma(`application_id = ${applicationId}`);
    db.pragma(`user_version = ${schemaVersion}`);
  })();
}

export function addLiveIndexes(db: Database.Database): void {
  try {
    db.transaction(() => db.exec(createLiveIndexesSql))();
  } catch (error) {
    // The disk may be full, as in `migrate`. The first write reports that, and the next start tries again.
    const family = fatalFamily(error);
    if (family !== 'SQLITE_FULL' && family !== 'SQLITE_IOERR') throw error;
  }
}
