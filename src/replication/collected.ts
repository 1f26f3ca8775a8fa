// What happens when a gateway has missed a collected tombstone.
//
// An entry whose tombstone was collected looks superseded. A replica that counted it as seen would keep the deleted register. So
// each log has a mark, `OriginLog.collectedSeq`, and entries up to it travel only as whole state, which shows what is gone:
//
//   A's log   1: put k    2: delete k (collected, so the mark is 2)    3: put m
//   B has seen 1-2, and fetches entry 3.
//   C has seen 1, and fetches whole state. A has seen entry 1 and lacks k, so C drops k.
//
// Neither clocks nor membership take part, so it also holds for gateways that have run alone, and in both directions at once.

import type { OriginId } from '../crdt/log-entry.ts';
import { countSeqs, coversRanges, missingRanges, noSeqs, upTo, type SeqRanges } from '../crdt/seq-ranges.ts';
import type { Dot, OriginLog, ReplicatedLog } from './log.ts';

/** The marks of those logs that have one. */
export function marksOf(logs: Iterable<OriginLog>): readonly Dot[] {
  return [...logs].flatMap(({ origin, collectedSeq: seq }) => (seq > 0 ? [{ origin, seq }] : []));
}

/** Whether one of these entries was seen here, and may have had a tombstone that is gone. */
export function includesCollected({ seen, collectedSeq }: OriginLog, ranges: SeqRanges): boolean {
  const marked = upTo(ranges, collectedSeq);
  return countSeqs(missingRanges(marked, seen)) < countSeqs(marked);
}

/** Whether a peer has seen the entries of all tombstones that are gone here. */
export function hasSeenCollected(log: ReplicatedLog, seenByPeer: ReadonlyMap<OriginId, SeqRanges>): boolean {
  return [...log.origins()].every(({ origin, seen, collectedSeq }) =>
    coversRanges(seenByPeer.get(origin) ?? noSeqs, upTo(seen, collectedSeq)),
  );
}
