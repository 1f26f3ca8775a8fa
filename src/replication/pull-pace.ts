import { countSeqs } from '../crdt/seq-ranges.ts';
import { bodyBytes, recordsPerStep } from './sizes.ts';
import type { SyncPageMessage } from './sync-messages.ts';

const seqsMax = 2048;
/** The least and the most requests that are in flight at once. A longer round trip gets more. */
const [fewPulls, manyPulls] = [3, 48];
/** About how long it takes to merge a page. */
const pageMs = 3;
/** The most bytes of pages that may be in flight. Pushed entries wait behind them on a narrow link. */
const bytesAheadMax = 2 << 20;

/**
 * How a sync asks for entries. Reading a page delays the peer, and merging it this gateway. So where pages have many
 * records the sync asks for smaller ones, and for more of them at once, which keeps a long link as full.
 */
export class PullPace {
  /** Seqs in one request. */
  seqs = seqsMax;
  /** The size of all pages so far. */
  bytes = 0;
  #largestPageBytes = 1;

  /** Requests under way. More than fill the link would only make the writes of clients wait behind their pages. */
  pulls(roundTripMs: number): number {
    if (this.seqs === seqsMax) return fewPulls;
    const most = Math.max(fewPulls, Math.floor(bytesAheadMax / this.#largestPageBytes));
    return Math.min(fewPulls + Math.ceil(roundTripMs / pageMs), manyPulls, most);
  }

  learn({ groups, whole }: SyncPageMessage): void {
    let [seqs, records, bytes] = [0, 0, 0];
    for (const { superseded, dots } of groups) {
      seqs += countSeqs(superseded) + dots.length;
      for (const entry of dots) [records, bytes] = [records + entry.records.length, bytes + bodyBytes(entry)];
    }
    this.bytes += bytes;
    this.#largestPageBytes = Math.max(this.#largestPageBytes, bytes);
    // It grows slowly: a few superseded entries say little about those that follow.
    const most = Math.min(whole ? 2 * this.seqs : seqs, seqsMax);
    if (seqs > 0) this.seqs = Math.min(Math.max(Math.floor((recordsPerStep * seqs) / records), 1), most);
  }
}
