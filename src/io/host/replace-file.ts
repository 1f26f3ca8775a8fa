import { closeSync, fsyncSync, mkdirSync, openSync, renameSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { StartupError } from '../../kernel/startup-error.ts';

/**
 * Replaces a file of the data directory as a whole: after a crash it has the old text or the new one, and when this
 * returns the new one is on disk. Only its owner may read it. `fresh`: the temporary file. With the default, the next write
 * removes what a crash has left, but only one process may write at a time.
 * @throws StartupError when it cannot be written
 */
export function replaceFile(file: string, text: string, fresh = `${file}.new`): void {
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    writeFileSync(fresh, text, { mode: 0o600, flush: true });
    renameSync(fresh, file);
    flushDirectory(dirname(file));
  } catch (error) {
    throw new StartupError(
      `cannot write ${file}: ${(error as Error).message}: check space, ownership and permissions of data_dir`,
    );
  }
}

/** Makes a rename durable. Windows cannot flush a directory; NTFS records the rename in its journal. */
function flushDirectory(path: string): void {
  if (process.platform === 'win32') return;
  const directory = openSync(path, 'r');
  try {
    fsyncSync(directory);
  } finally {
    closeSync(directory);
  }
}
