import { addCounters, zeroOf } from './counters.ts';
import { bucketCounts, type CellKey, type TimeBucket } from './snapshot.ts';

/** How wide spans are, from the newest to the oldest. */
const widthsMs = [10_000, 60_000, 600_000, 3_600_000] as const;
const bucketsMax = 4_096;
const zeros = zeroOf(bucketCounts);

/** Counts by time and rule. When there are too many spans, the older half is merged into wider ones. */
export class CountsByTime {
  #buckets: Map<string, TimeBucket>;

  /** Takes the buckets over, and continues to count in them. */
  constructor(buckets: readonly TimeBucket[]) {
    this.#buckets = new Map(buckets.map((bucket) => [bucketId(bucket), bucket]));
  }

  /** The span that a moment falls into, for counting. */
  at(of: Omit<CellKey, 'endpoint'>, atMs: number): TimeBucket {
    const widthMs = widthsMs[0];
    const key = { of: of.of, prefix: of.prefix, phase: of.phase, atMs: atMs - (atMs % widthMs), widthMs };
    const id = bucketId(key);
    const known = this.#buckets.get(id);
    if (known !== undefined) return known;
    if (this.#buckets.size >= bucketsMax) this.#coarsen();
    const made = { ...key, ...zeros };
    this.#buckets.set(id, made);
    return made;
  }

  /** Oldest first. */
  buckets(): TimeBucket[] {
    return [...this.#buckets.values()].toSorted((a, b) => a.atMs - b.atMs);
  }

  #coarsen(): void {
    for (const [at, widthMs] of widthsMs.entries()) {
      const ordered = this.buckets();
      if (ordered.length <= bucketsMax * 0.75) return;
      const wider = widthsMs[at + 1];
      if (wider === undefined) {
        // The older half is as wide as spans get: the oldest are given up.
        this.#buckets = new Map(ordered.slice(bucketsMax / 4).map((bucket) => [bucketId(bucket), bucket]));
        return;
      }
      const old = new Set(
        ordered.slice(0, ordered.length / 2).filter((bucket) => bucket.widthMs === widthMs),
      );
      this.#buckets = new Map(
        ordered.filter((bucket) => !old.has(bucket)).map((bucket) => [bucketId(bucket), bucket]),
      );
      for (const bucket of old)
        this.#addWider({ ...bucket, atMs: bucket.atMs - (bucket.atMs % wider), widthMs: wider });
    }
  }

  #addWider(bucket: TimeBucket): void {
    const there = this.#buckets.get(bucketId(bucket));
    if (there === undefined) this.#buckets.set(bucketId(bucket), bucket);
    else addCounters(there, bucket);
  }
}

/** The span without its counts. It still shows that a gateway was ready to compare. */
export function emptied(bucket: TimeBucket): TimeBucket {
  return { ...bucket, ...zeros };
}

function bucketId(key: Pick<TimeBucket, 'of' | 'prefix' | 'phase' | 'atMs' | 'widthMs'>): string {
  return `${key.atMs}\n${key.widthMs}\n${key.of}\n${key.phase}\n${key.prefix}`;
}
