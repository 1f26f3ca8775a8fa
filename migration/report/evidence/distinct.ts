import { countLeading } from '../../../src/kernel/binary-search.ts';

type SeenHashes = Readonly<Record<'seen' | 'compared', readonly number[]>>;

// Estimates how many distinct keys there were from the smallest of their hashes (k minimum values). Gateways can add their
// hashes up without knowing the keys. The estimate is exact below 128 keys, and about 9 % off above.

const hashesKept = 128;
const hashSpace = 2 ** 48;

/** A hash below 2^48 from the first 12 hex digits of a digest. */
export function hashOfDigest(hex: string): number {
  return Number.parseInt(hex.slice(0, 12), 16);
}

/** Adds a hash to `hashes`, which are ascending and distinct. */
export function addHash(hashes: number[], hash: number): void {
  const greatest = hashes.at(-1);
  if (hashes.length >= hashesKept && greatest !== undefined && hash >= greatest) return;
  const at = countLeading(hashes, (each) => each < hash);
  if (hashes[at] === hash) return;
  hashes.splice(at, 0, hash);
  if (hashes.length > hashesKept) hashes.pop();
}

export function distinctCount(hashes: readonly number[]): number {
  const greatest = hashes.at(-1);
  if (hashes.length < hashesKept || greatest === undefined) return hashes.length;
  return Math.round(((hashesKept - 1) * hashSpace) / Math.max(1, greatest));
}

/** How many distinct items there were, and how many of them were compared. Compared items are among those seen. */
export function shareOf(all: readonly SeenHashes[]): { readonly seen: number; readonly compared: number } {
  const seen: number[] = [];
  for (const hash of all.flatMap((each) => each.seen)) addHash(seen, hash);
  if (seen.length === 0) return { seen: 0, compared: 0 };
  // The smallest hashes are a random sample of all items. Each of them that was compared is also among the smallest hashes of the
  // compared items.
  const compared = new Set(all.flatMap((each) => each.compared));
  const count = distinctCount(seen);
  return {
    seen: count,
    compared: Math.round((count * seen.filter((hash) => compared.has(hash)).length) / seen.length),
  };
}
