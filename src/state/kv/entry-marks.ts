// A gateway that owns a zone alone makes a large write in one transaction, but other gateways merge its log entries one by one, in
// any order. So each of those entries ends with a mark: which entries the write has at least, and the common prefix of the keys so far.
// Whichever entry arrives first makes readers of those keys wait (compat/fleet/unfinished-writes.ts).
//
//   seq 41   127 deletions   "routes/" needs the entries 41 to 42
//   seq 42   127 deletions   "routes/" needs the entries 41 to 43
//   seq 43    46 deletions   "routes/" needs the entries 41 to 43
//
// A mark is a tombstone, so housekeeping removes it. A group needs none, since its own register names the keys.

import type { SeqRange } from '../../crdt/seq-ranges.ts';
import { commonPrefix } from '../../kernel/utf8-order.ts';
import type { Row } from '../store.ts';

/** The keys that a gateway may have only in part. */
export interface MarkedKeys {
  /** Undefined: a restore has written no key so far. */
  readonly prefix: string | undefined;
  /** See `Unfinished.catalog`. */
  readonly catalog: boolean;
  /** When these entries are here, the write is whole, or another mark is here. */
  readonly seqs: SeqRange;
}

const prefixLengthMax = 256;
const catalogSuffix = '/catalog';

/** `seq`: of the mark's own entry. The prefix is the mark's secondary key. */
export function markKey(
  writerId: string,
  stamp: number,
  seq: number,
  { from, to }: SeqRange,
  catalog: boolean,
): string {
  return `${from}/${to}/${seq}/${writerId}/${stamp}${catalog ? catalogSuffix : ''}`;
}

export function markedKeys({ key, ix, seq }: Row): MarkedKeys {
  const [from = 0, to = 0] = key.split('/', 2).map(Number);
  // A mark needs its own entry, and at most the next one.
  const seqs = { from: Math.min(from || seq, seq), to: to > seq ? seq + 1 : seq };
  return { prefix: ix ?? undefined, catalog: key.endsWith(catalogSuffix), seqs };
}

export function joinMarks(mark: MarkedKeys, other: MarkedKeys = mark): MarkedKeys {
  const seqs = { from: Math.min(mark.seqs.from, other.seqs.from), to: Math.max(mark.seqs.to, other.seqs.to) };
  const prefix = mark.prefix === undefined ? other.prefix : sharedPrefix(mark.prefix, other.prefix);
  return { prefix, catalog: mark.catalog || other.catalog, seqs };
}

/** A short text with which both keys begin. */
export function sharedPrefix(key: string, other = key): string {
  return commonPrefix([key, other.slice(0, prefixLengthMax)]);
}
