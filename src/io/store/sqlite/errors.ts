import { DamagedRowError } from './checksum.ts';

// Turns SQLite's errors into messages that tell an operator what to do.

/** The database cannot be used. The message tells the operator why, and what to do. Nothing was changed. */
export class UnusableDatabaseError extends Error {
  override readonly name = 'UnusableDatabaseError';
}

/** A restore comes last, because it takes all gateways back to the state of the snapshot. */
export const remedyForDamage =
  'move the data_dir aside, and start with an empty one and without "bootstrap", which fetches the data from the other gateways (see docs/replace-a-server.md). Only if none has it, restore the last good archive with "grapevine snapshot restore"';

/** SQLite's errors after which a gateway cannot promise durability any more, with advice for the operator. */
export const advice = {
  SQLITE_FULL: 'the disk is full: free some space, then start again',
  SQLITE_IOERR:
    'the disk failed to read or write: check the disk, file size limits and the kernel log before starting again',
  SQLITE_CORRUPT: `the database is damaged: ${remedyForDamage}`,
  SQLITE_READONLY: 'the database cannot be written: check ownership, permissions and mount of data_dir',
  SQLITE_NOTADB: 'the file is not a SQLite database: check data_dir',
  SQLITE_CANTOPEN: 'the database cannot be opened: check that data_dir exists and may be written',
  SQLITE_PERM: 'access to the database was denied: check the permissions of data_dir',
} as const;

type FatalFamily = keyof typeof advice;

export function fatalFamily(error: unknown): FatalFamily | undefined {
  const code = (error as { code?: unknown } | null)?.code;
  if (typeof code !== 'string') return undefined;
  return (Object.keys(advice) as FatalFamily[]).find(
    (family) => code === family || code.startsWith(`${family}_`),
  );
}

/** The message for the operator when the gateway has to stop after this error; undefined for other errors. */
export function fatalDatabaseError(error: unknown): string | undefined {
  const family = fatalFamily(error);
  if (family === undefined) return undefined;
  if (error instanceof DamagedRowError)
    return `the database is damaged (${error.message}): at its next start the gateway repairs itself from its peers, if it has any`;
  const message = `${advice[family]} (${(error as { code: string }).code})`;
  // A damaged file may have lost acknowledged writes too.
  if (family === 'SQLITE_CORRUPT' || family === 'SQLITE_NOTADB') return message;
  return `${message}. What was acknowledged is on disk; a write that was not answered may or may not be.`;
}

/** Explains an error that occurred while `file` was opened. Undefined: the error is not one of SQLite's fatal ones. */
export function unusable(error: unknown, file: string): UnusableDatabaseError | undefined {
  if (error instanceof UnusableDatabaseError) return error;
  if ((error as { code?: unknown }).code === 'SQLITE_BUSY') {
    return new UnusableDatabaseError(
      `${file} is in use by another process: stop it, or choose another data_dir`,
    );
  }
  const family = fatalFamily(error);
  if (family === undefined) return undefined;
  return new UnusableDatabaseError(
    `${file}: ${advice[family]} (${(error as { code: string }).code}: ${(error as Error).message})`,
  );
}

/** Gives a failed flush the code that SQLite would have given it. */
export function asSqliteError({ code, message }: NodeJS.ErrnoException): Error {
  const isFull = code === 'ENOSPC' || code === 'EDQUOT';
  return Object.assign(new Error(message), { code: isFull ? 'SQLITE_FULL' : 'SQLITE_IOERR_FSYNC' });
}
