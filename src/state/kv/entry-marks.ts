// A gateway that owns a zone alone makes a large write in one transaction, but other gateways merge its log entries one by one, in
// any order. So each of those entries ends with a mark: how far the log is needed at least, and the common prefix of the keys so far.
// Whichever entry arrives first makes readers of those keys wait (compat/fleet/unfinished-writes.ts).
//
//   seq 41   127 deletions   "routes/" needs the log up to 42
//   seq 42   127 deletions   "routes/" needs the log up to 43
//   seq 43    46 deletions   "routes/" needs the log up to 43
//
// A mark is a tombstone, so housekeeping removes it. A group needs none, since its own register names the keys.

import { commonPrefix } from '../../kernel/utf8-order.ts';
import type { Row } from '../store.ts';

/** The keys that a gateway may have only in part. */
export interface MarkedKeys {
  readonly prefix: string;
  /** The write is whole, or another mark is here, when the log has no gap up to this seq. */
  readonly endSeq: number;
}

const prefixLengthMax = 256;

/** The prefix is the mark's secondary key. */
export function markKey(writerId: string, stamp: number, seq: number, isLast: boolean): string {
  return `${writerId}/${stamp}/${seq}/${isLast ? 'last' : 'more'}`;
}

export function markedKeys({ key, ix, seq }: Row): MarkedKeys {
  return { prefix: ix ?? '', endSeq: key.endsWith('/last') ? seq : seq + 1 };
}

export function joinMarks(mark: MarkedKeys, other: MarkedKeys = mark): MarkedKeys {
  return { prefix: sharedPrefix(mark.prefix, other.prefix), endSeq: Math.max(mark.endSeq, other.endSeq) };
}

/** A short text with which both keys begin. */
export function sharedPrefix(key: string, other = key): string {
  return commonPrefix([key, other.slice(0, prefixLengthMax)]);
}
