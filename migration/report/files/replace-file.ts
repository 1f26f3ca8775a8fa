import { open, rename, rm } from 'node:fs/promises';

/**
 * Writes a file that only its owner may read. Readers find the old text or the new one whole, also after a crash. Rejects
 * with the file system's error, and leaves the old text then.
 */
export async function replaceFile(path: string, text: string): Promise<void> {
  // Two processes that write one file do not share a draft.
  const draft = `${path}.${process.pid}.new`;
  try {
    const file = await open(draft, 'w', 0o600);
    try {
      await file.writeFile(text);
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(draft, path);
  } catch (error) {
    await rm(draft, { force: true });
    throw error;
  }
}
