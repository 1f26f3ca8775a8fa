/** Reads this many bytes of a database file at an offset. */
export type ReadAt = (offset: number, bytes: number) => Promise<Buffer>;

export interface FreePages {
  readonly pageBytes: number;
  /** By page number, from 1: 1 for a page whose content has no meaning. */
  readonly isFree: Uint8Array;
}

/** The leaves of the freelist (https://sqlite.org/fileformat2.html#the_freelist). The file must not change meanwhile. */
export async function freePagesOf(readAt: ReadAt, fileBytes: number): Promise<FreePages> {
  const header = await readAt(0, 100);
  const size = header.readUInt16BE(16);
  const pageBytes = size === 1 ? 65_536 : size;
  const isFree = new Uint8Array(Math.ceil(fileBytes / pageBytes) + 1);
  // A damaged list may have a loop.
  const trunks = new Set([0]);
  for (let trunk = header.readUInt32BE(32); trunk < isFree.length && !trunks.has(trunk);) {
    trunks.add(trunk);
    const { leaves, next } = parseTrunk(await readAt((trunk - 1) * pageBytes, pageBytes));
    for (const leaf of leaves) isFree[leaf] = 1;
    trunk = next;
  }
  return { pageBytes, isFree };
}

/** A trunk page of the freelist names free pages, and the next trunk page or 0. */
export function parseTrunk(page: Buffer): { leaves: number[]; next: number; usedBytes: number } {
  const usedBytes = Math.min(page.length, 8 + 4 * page.readUInt32BE(4));
  const leaves = [];
  for (let at = 8; at < usedBytes; at += 4) leaves.push(page.readUInt32BE(at));
  return { leaves, next: page.readUInt32BE(0), usedBytes };
}
