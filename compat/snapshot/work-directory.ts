import { mkdirSync, mkdtempSync, rmdirSync } from 'node:fs';
import { rm, statfs } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { SnapshotFailure } from './open-archive.ts';

/** Creates a working directory. Synchronous, so that `removeWorkDirectory` cannot remove the parent between the two calls. */
export function newWorkDirectory(parent: string): string {
  mkdirSync(parent, { recursive: true, mode: 0o700 });
  return mkdtempSync(join(parent, 'work-'));
}

/** Removes a working directory, and its parent if that is empty then. */
export async function removeWorkDirectory(workDirectory: string): Promise<void> {
  await rm(workDirectory, { recursive: true, force: true });
  try {
    rmdirSync(dirname(workDirectory));
  } catch {
    // The parent is not empty.
  }
}

/** The directory is on the disk of the database, and a gateway stops when that is full. @throws SnapshotFailure */
export async function expectRoom(workDirectory: string, bytes: number): Promise<void> {
  const { bavail, bsize } = await statfs(workDirectory);
  if (bytes > 0.9 * bavail * bsize)
    throw new SnapshotFailure(
      `the snapshot needs ${bytes} bytes and a margin in ${dirname(workDirectory)}, and ${bavail * bsize} are free: free some space`,
    );
}
