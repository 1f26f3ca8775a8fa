import type { OriginId } from '../crdt/log-entry.ts';
import { missingRanges, type SeqRange, type SeqRanges } from '../crdt/seq-ranges.ts';
import type { EntryApplier } from './entry-applier.ts';
import { hashText } from './hash.ts';
import type { OriginRanges } from './message-parts.ts';
import { rangesMax } from './messages.ts';
import { bucketOf, type OriginTable } from './origin-table.ts';
import type { SyncVectorMessage } from './sync-messages.ts';
import type { Opening } from './sync-session.ts';

const itemsPerPull = 128;

/** Compares the seqs seen here, per origin, with those that a peer has seen (version vectors with gaps). */
export class VectorDiff {
  readonly #origins: OriginTable;
  readonly #applier: EntryApplier;

  constructor(origins: OriginTable, applier: EntryApplier) {
    this.#origins = origins;
    this.#applier = applier;
  }

  /** The part of some ranges that is neither seen here nor waiting to be merged. */
  missingLocally({ origin, ranges }: OriginRanges): SeqRanges {
    const row = this.#origins.row(origin);
    return missingRanges(missingRanges(ranges, this.#origins.seen(row)), this.#applier.waitingSeqs(origin));
  }

  stillMissing(items: readonly OriginRanges[]): readonly OriginRanges[] {
    return items
      .map((item) => ({ origin: item.origin, ranges: this.missingLocally(item) }))
      .filter(({ ranges }) => ranges.length > 0);
  }

  /**
   * Cuts the next request off a queue of missing ranges: `items` has the newest ones of each origin, `left` the rest of
   * the queue. While entries are deferred the oldest come first: the grant that they wait for is older than they are.
   */
  nextPull(
    queue: readonly OriginRanges[],
    seqs: number,
  ): {
    readonly items: readonly OriginRanges[];
    readonly left: readonly OriginRanges[];
  } {
    // Entries may have come another way meanwhile.
    const taken = this.stillMissing(queue.slice(0, itemsPerPull));
    const share = Math.max(Math.min(16, seqs), Math.floor(seqs / Math.max(1, taken.length)));
    const items: OriginRanges[] = [];
    const left: OriginRanges[] = [];
    for (const { origin, ranges } of taken) {
      const asked = this.#applier.deferredEntries > 0 ? oldest(ranges, share) : newest(ranges, share);
      items.push({ origin, ranges: asked });
      const rest = missingRanges(ranges, asked);
      if (rest.length > 0) left.push({ origin, ranges: rest });
    }
    return { items, left: [...left, ...queue.slice(itemsPerPull)] };
  }

  /**
   * Whether this gateway has seen entries of an origin that the peer's vector, complete for its buckets, does not name.
   */
  hasOriginsUnknownTo(message: SyncVectorMessage): boolean {
    const told = new Set(message.seen.map(({ origin }) => origin));
    const buckets = new Set(message.buckets);
    for (let row = 0; row < this.#origins.size; row++) {
      if (!buckets.has(this.#origins.bucketAt(row)) || told.has(this.#origins.originAt(row))) continue;
      if (this.#origins.seen(row).length > 0) return true;
    }
    return false;
  }

  /**
   * Everything that the peer had seen: what its vector says and, for buckets with equal digests, what was seen here.
   */
  seenByPeer(message: SyncVectorMessage, opening: Opening): ReadonlyMap<OriginId, SeqRanges> {
    const buckets = new Set(message.buckets);
    const context = new Map<OriginId, SeqRanges>(message.seen.map(({ origin, seen }) => [origin, seen]));
    for (const [origin, seen] of opening.seen)
      if (
        seen.length > 0 &&
        !buckets.has(bucketOf(hashText(origin))) &&
        this.#origins.find(origin) !== undefined
      )
        context.set(origin, seen);
    return context;
  }
}

/** The lowest `count` seqs, as far as one message has room for their ranges. */
function oldest(ranges: SeqRanges, count: number): SeqRanges {
  const taken: SeqRange[] = [];
  let room = count;
  for (const { from, to } of ranges) {
    if (room <= 0 || taken.length === rangesMax) break;
    taken.push({ from, to: Math.min(to, from + room - 1) });
    room -= to - from + 1;
  }
  return taken;
}

function newest(ranges: SeqRanges, count: number): SeqRanges {
  return mirrored(oldest(mirrored(ranges), count));
}

function mirrored(ranges: SeqRanges): SeqRanges {
  return ranges.map(({ from, to }) => ({ from: -to, to: -from })).toReversed();
}
