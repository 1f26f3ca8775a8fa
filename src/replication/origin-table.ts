import type { OriginId } from '../crdt/log-entry.ts';
import { contiguousHead, headOf, noSeqs, type SeqRanges } from '../crdt/seq-ranges.ts';
import { hashSeen, hashText } from './hash.ts';
import type { ReplicatedLog } from './log.ts';
import { bucketCount } from './messages.ts';
import { assertRule } from './rules.ts';

/**
 * What replication knows of every origin beside its log: the heads that peers told, and proofs of freshness. An origin
 * is a row number here, and each property a typed array, since there may be thousands of origins, and simulations hold
 * thousands of such tables.
 *
 * The table also keeps digests of which entries were seen: 64 buckets by a hash of the origin, each the exclusive or of
 * its origins' hashes.
 */
export class OriginTable {
  readonly #log: ReplicatedLog;
  readonly #rows = new Map<OriginId, number>();
  readonly #origins: OriginId[] = [];
  /** Rows of removed origins, to be used again. */
  readonly #free: number[] = [];
  /** The highest seq that any gateway is known to have. */
  heads = new Float64Array(16);
  /**
   * The newest head that a peer told, to be forwarded: the head, the second of stamps, and when (own clock) it was
   * true.
   */
  newsHead = new Float64Array(16);
  newsAtMs = new Float64Array(16).fill(Number.NEGATIVE_INFINITY);
  newsStampS = new Uint32Array(16);
  /** Everything that the origin had written by then (own clock) is here. */
  provenAtMs = new Float64Array(16).fill(Number.NEGATIVE_INFINITY);
  /** Everything that the origin wrote with stamps up to this second is here. */
  provenStampS = new Uint32Array(16);
  /** Up to this second of stamps, the origin's gateway has seen everything that members wrote. */
  seenStampS = new Uint32Array(16);
  /** The seq up to which nothing was missing at the last `refresh`. */
  #seenUpTo = new Float64Array(16);
  /** What each row adds to the digests. */
  #contributions = new Int32Array(16);
  readonly #buckets = new Int32Array(bucketCount);
  #digest = 0;
  /** Called when more was seen of a row's origin, with the change (exclusive or) of its part of the digest. */
  onChange: ((row: number, change: number) => void) | undefined;

  constructor(log: ReplicatedLog) {
    this.#log = log;
    for (const { origin } of log.origins()) this.refresh(this.row(origin));
  }

  get size(): number {
    return this.#origins.length;
  }

  /** A digest of everything that was seen; unsigned 32 bits. */
  get digest(): number {
    return this.#digest >>> 0;
  }

  find(origin: OriginId): number | undefined {
    return this.#rows.get(origin);
  }

  originAt(row: number): OriginId {
    return this.#origins[row] as OriginId;
  }

  bucketAt(row: number): number {
    return bucketOf(hashText(this.originAt(row)));
  }

  /** The row of an origin, added where there is none. */
  row(origin: OriginId): number {
    let row = this.#rows.get(origin);
    if (row === undefined) {
      row = this.#free.pop() ?? this.#origins.length;
      this.#rows.set(origin, row);
      this.#origins[row] = origin;
      if (row >= this.heads.length) this.#grow(row + (row >> 1) + 1);
    }
    return row;
  }

  /** Forgets an origin that no member writes. */
  remove(row: number): void {
    this.#contribute(row, this.bucketAt(row), 0);
    this.#rows.delete(this.originAt(row));
    this.#origins[row] = '' as OriginId;
    this.#free.push(row);
    for (const column of [
      this.heads,
      this.#seenUpTo,
      this.newsHead,
      this.newsStampS,
      this.provenStampS,
      this.seenStampS,
    ])
      column[row] = 0;
    for (const column of [this.newsAtMs, this.provenAtMs]) column[row] = Number.NEGATIVE_INFINITY;
  }

  seen(row: number): SeqRanges {
    return this.#log.originLog(this.originAt(row))?.seen ?? noSeqs;
  }

  /** Updates digests and head after more was seen of an origin; returns the seq up to which nothing is missing. */
  refresh(row: number): number {
    const origin = this.originAt(row);
    const seen = this.seen(row);
    const originHash = hashText(origin);
    this.#contribute(row, bucketOf(originHash), hashSeen(originHash, seen));
    this.learnHead(row, headOf(seen));
    const seenUpTo = contiguousHead(seen);
    assertRule(4, seenUpTo >= (this.#seenUpTo[row] as number));
    this.#seenUpTo[row] = seenUpTo;
    return seenUpTo;
  }

  /** As `refresh`, for the log that this gateway has written so far. Its last entries no longer count as seen. */
  refreshFormerOwn(row: number): number {
    this.#seenUpTo[row] = 0;
    return this.refresh(row);
  }

  /** A row's part of the digest. */
  contribution(row: number): number {
    return this.#contributions[row] as number;
  }

  /** Some gateway has an origin's entries up to `head`. */
  learnHead(row: number, head: number): void {
    if (head > (this.heads[row] as number)) this.heads[row] = head;
  }

  /** The digests of all buckets, as a sync sends them. */
  packDigests(): Uint8Array {
    const packed = new Uint8Array(bucketCount * 4);
    const view = new DataView(packed.buffer);
    for (let i = 0; i < bucketCount; i++) view.setInt32(i * 4, this.#buckets[i] as number);
    return packed;
  }

  /** Numbers of the buckets whose digests differ from a peer's. */
  differingBuckets(packed: Uint8Array): readonly number[] {
    if (packed.length !== bucketCount * 4) return Array.from({ length: bucketCount }, (_, i) => i);
    const view = new DataView(packed.buffer, packed.byteOffset, packed.byteLength);
    const different: number[] = [];
    for (let i = 0; i < bucketCount; i++) if (view.getInt32(i * 4) !== this.#buckets[i]) different.push(i);
    return different;
  }

  #contribute(row: number, bucket: number, contribution: number): void {
    const change = contribution ^ (this.#contributions[row] as number);
    if (change === 0) return;
    this.#contributions[row] = contribution;
    this.#buckets[bucket] = (this.#buckets[bucket] as number) ^ change;
    this.#digest ^= change;
    this.onChange?.(row, change);
  }

  #grow(size: number): void {
    this.heads = grown(this.heads, new Float64Array(size));
    this.newsHead = grown(this.newsHead, new Float64Array(size));
    this.newsAtMs = grown(this.newsAtMs, new Float64Array(size).fill(Number.NEGATIVE_INFINITY));
    this.newsStampS = grown(this.newsStampS, new Uint32Array(size));
    this.provenAtMs = grown(this.provenAtMs, new Float64Array(size).fill(Number.NEGATIVE_INFINITY));
    this.provenStampS = grown(this.provenStampS, new Uint32Array(size));
    this.seenStampS = grown(this.seenStampS, new Uint32Array(size));
    this.#seenUpTo = grown(this.#seenUpTo, new Float64Array(size));
    this.#contributions = grown(this.#contributions, new Int32Array(size));
  }
}

export function bucketOf(originHash: number): number {
  return originHash & (bucketCount - 1);
}

function grown<T extends Float64Array | Uint32Array | Int32Array>(from: T, to: T): T {
  to.set(from);
  return to;
}
