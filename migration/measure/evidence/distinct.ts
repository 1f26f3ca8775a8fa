import { countLeading } from '../../../src/kernel/binary-search.ts';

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
