import { createHash } from 'node:crypto';
import type { Size } from '../state/sharing/settings.ts';

// Hashes of rows, summed up in buckets. All versions must compute them alike.

export interface Digest {
  readonly hash: number;
  readonly bytes: number;
}

/** Hashes have 52 bits, so that the sum of two is exact. */
const modulus = 2 ** 52;

/** A comparison has a power of two of buckets, up to this one. */
export const bucketsMax = 2048;
const rowsPerBucket = 50;
/** So many changes are remembered, and up to as many more. */
const recentMax = 100;

export function digestOfRow(key: string, value: Uint8Array): Digest {
  const sha = createHash('sha256').update(`${key.length}:${key}`).update(value).digest();
  return { hash: sha.readUIntBE(0, 6) * 16 + (sha.readUInt8(6) >> 4), bytes: key.length + value.length };
}

/** How many buckets a comparison of this many rows uses. */
export function bucketsFor(rows: number): number {
  return Math.min(bucketsMax, 2 ** Math.ceil(Math.log2(Math.max(1, rows / rowsPerBucket))));
}

export function isBucketCount(buckets: number): boolean {
  return bucketsFor(buckets * rowsPerBucket) === buckets;
}

/** FNV-1a. */
function leafOf(key: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
  return ((hash ^ (hash >>> 15)) >>> 0) % bucketsMax;
}

interface Leaf {
  sum: number;
  readonly rows: Map<string, Digest>;
}

/** The digests of a set of rows. They are kept in `bucketsMax` leaves; bucket `b` of `n` is all leaves with `leaf % n = b`. */
export class Digests implements Size {
  readonly #leaves = new Map<number, Leaf>();
  /** The last changes, each with the digests before it. */
  readonly #recent: { readonly sum: number; readonly rows: number; readonly key: string }[] = [];
  sum = 0;
  rows = 0;
  bytes = 0;

  get(key: string): Digest | undefined {
    return this.#leaves.get(leafOf(key))?.rows.get(key);
  }

  /** Undefined removes the row. */
  set(key: string, digest: Digest | undefined): void {
    const at = leafOf(key);
    const leaf = this.#leaves.get(at) ?? { sum: 0, rows: new Map<string, Digest>() };
    const before = leaf.rows.get(key);
    if (digest === undefined) leaf.rows.delete(key);
    else leaf.rows.set(key, digest);
    if (leaf.rows.size === 0) this.#leaves.delete(at);
    else this.#leaves.set(at, leaf);
    const change = ((digest?.hash ?? 0) - (before?.hash ?? 0) + modulus) % modulus;
    if (change !== 0 && this.#recent.push({ sum: this.sum, rows: this.rows, key }) > 2 * recentMax)
      this.#recent.splice(0, recentMax);
    leaf.sum = (leaf.sum + change) % modulus;
    this.sum = (this.sum + change) % modulus;
    this.rows += Number(digest !== undefined) - Number(before !== undefined);
    this.bytes += (digest?.bytes ?? 0) - (before?.bytes ?? 0);
  }

  /** The keys that have changed since these were the digests. Undefined: they never were, or long ago. */
  changedSince(sum: number, rows: number): ReadonlySet<string> | undefined {
    const at = this.#recent.findLastIndex((each) => each.sum === sum && each.rows === rows);
    return at < 0 ? undefined : new Set(this.#recent.slice(at).map(({ key }) => key));
  }

  sums(buckets: number): readonly number[] {
    const sums = Array.from({ length: buckets }, () => 0);
    for (const [at, { sum }] of this.#leaves)
      sums[at % buckets] = ((sums[at % buckets] ?? 0) + sum) % modulus;
    return sums;
  }

  *inBucket(bucket: number, buckets: number): Iterable<readonly [string, Digest]> {
    for (let at = bucket; at < bucketsMax; at += buckets) yield* this.#leaves.get(at)?.rows ?? [];
  }

  *keys(): Iterable<string> {
    for (const { rows } of this.#leaves.values()) yield* rows.keys();
  }
}
