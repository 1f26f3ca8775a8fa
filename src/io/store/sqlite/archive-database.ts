import Database from 'better-sqlite3';
import { err, ok, type Result } from '../../../kernel/result.ts';
import { applicationId, schemaVersion } from './schema.ts';
import { sqliteProblem } from './open.ts';
import { UnusableDatabaseError } from './errors.ts';
import { SqliteStore } from './store.ts';

/**
 * Opens the database of an archive, which was unpacked to `file`. It is checked first: whether it is Grapevine's, and its
 * version. Whether all of it can be read shows only when it is read: see `damage`. An older version is migrated in that file. The error tells
 * the operator why the archive cannot be restored here.
 */
export function openArchiveDatabase(file: string): Result<SqliteStore, string> {
  const problem = sqliteProblem() ?? checkFile(file);
  if (problem !== undefined) return err(problem);
  try {
    return ok(new SqliteStore({ file, isArchive: true }));
  } catch (error) {
    const damaged = damage(error);
    if (damaged !== undefined) return err(damaged);
    if (!(error instanceof UnusableDatabaseError)) throw error;
    return err(`the snapshot cannot be used: ${error.message}`);
  }
}

/** Why a database cannot be read, if this error says so. */
export function damage(error: unknown): string | undefined {
  const { code, message } = error as { code?: unknown; message: string };
  if (code === 'SQLITE_NOTADB') return 'state.bin is not a SQLite database';
  const isDamaged = typeof code === 'string' && code.startsWith('SQLITE_CORRUPT');
  return isDamaged ? `state.bin is damaged: ${message}` : undefined;
}

function checkFile(file: string): string | undefined {
  let db: Database.Database | undefined;
  try {
    db = new Database(file, { fileMustExist: true });
    const id = db.pragma('application_id', { simple: true }) as number;
    if (id !== applicationId) return 'state.bin is a SQLite database, but not of Grapevine';
    const version = db.pragma('user_version', { simple: true }) as number;
    if (version > schemaVersion) {
      return (
        `the snapshot was made by a newer Grapevine (data version ${version}, this one knows up to ` +
        `${schemaVersion}): restore it into that version or a later one`
      );
    }
    return undefined;
  } catch (error) {
    const problem = damage(error);
    if (problem === undefined) throw error;
    return problem;
  } finally {
    db?.close();
  }
}
