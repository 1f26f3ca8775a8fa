import { copyFile, rm } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import Database from 'better-sqlite3';
import { forEach, type Steps } from '../../../kernel/steps.ts';
import { firstLocalKind, Kind } from '../../../state/kinds.ts';
import { expectSound, type StoredRow } from './checksum.ts';
import { columns } from './rows.ts';
import { SqliteThread } from './thread.ts';

// Turns a raw copy of a database into the state of an archive. No other connection may have these files open.

/** Reads every row. @throws what `damage` explains */
export function* verifyRows(file: string): Steps<void> {
  const db = new Database(file, { fileMustExist: true });
  try {
    db.pragma('synchronous = OFF');
    const rows = db.prepare(`SELECT ${columns} FROM registers`).iterate() as Iterable<StoredRow>;
    yield* forEach(rows, expectSound);
  } finally {
    db.close();
  }
}

/**
 * Writes what a restore needs to a new file, and changes `from` for that. Deleted values would survive in free pages, in
 * conflicts, and in local rows such as a group's slot.
 */
export function copyWithoutDeleted(from: string, to: string): Promise<void> {
  return onThread(from, (thread) => {
    thread.start('DELETE FROM registers WHERE kind >= ? AND kind NOT IN (?, ?)', [
      [firstLocalKind, Kind.sealingKey, Kind.copyProgress],
    ]);
    thread.start('DELETE FROM conflicts');
    thread.start('DELETE FROM quarantine');
    thread.start('VACUUM INTO ?', [[to]]);
  });
}

/** For the owner of another zone than the root. It restores no ACLs, and may be a gateway that must not get their secrets. */
export async function copyWithoutAcls(from: string, to: string): Promise<void> {
  const raw = `${to}.raw`;
  await copyFile(from, raw);
  await onThread(raw, (thread) => {
    thread.start('DELETE FROM registers WHERE kind >= ? OR kind = ?', [[firstLocalKind, Kind.acl]]);
    thread.start('VACUUM INTO ?', [[to]]);
  });
  await rm(raw);
}

const pollMs = 5;

async function onThread(file: string, start: (thread: SqliteThread) => void): Promise<void> {
  const thread = new SqliteThread(file);
  try {
    thread.start('PRAGMA synchronous = OFF');
    start(thread);
    while (!thread.isDone(0)) await sleep(pollMs);
  } finally {
    thread.close();
  }
}
