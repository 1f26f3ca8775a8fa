import { rename, rm, writeFile } from 'node:fs/promises';

/**
 * Writes a file that only its owner may read. Readers find the old text or the new one whole, also after a crash. Rejects
 * with the file system's error, and leaves the old text then. The package write-file-atomic does not: it takes a partial write, as on
 * a full disk, for a success.
 */
export async function replaceFile(path: string, text: string): Promise<void> {
  // Two processes that write one file do not share a draft.
  const draft = `${path}.${process.pid}.new`;
  try {
    await writeFile(draft, text, { mode: 0o600, flush: true });
    await rename(draft, path);
  } catch (error) {
    await rm(draft, { force: true });
    throw error;
  }
}
