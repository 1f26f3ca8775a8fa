import { coversRanges, noSeqs, rangesText } from '../../crdt/seq-ranges.ts';
import type { MigrationContext } from '../../state/migration/commands.ts';
import type { Fence } from '../../state/values.ts';
import type { Writer } from './writer.ts';

/** What the commands that make grants need to know of their writer. */
export function grantContext(writer: Writer): MigrationContext {
  const { origins, log } = writer;
  return {
    zones: writer.zones,
    nodeId: writer.nodeId,
    origin: log.id,
    isReady: (zone) => writer.isReady(zone),
    fencesOf: (nodeIds, ownHead) => {
      const fences: Fence[] = [];
      const some = nodeIds === 'everybody' ? origins.all() : [...nodeIds].flatMap((id) => origins.ofNode(id));
      for (const origin of some) {
        const seen = origin === log ? [{ from: 1, to: ownHead }] : origins.seenOf(origin);
        if (seen.length > 0) fences.push({ origin: origin.id, seen: rangesText(seen) });
      }
      return fences;
    },
    notArrived: (told, ownHead) =>
      told
        .filter(({ origin: id, seq }) => {
          const origin = origins.get(id);
          if (origin === log) return seq > ownHead;
          return seq > 0 && !coversRanges(origin ? origins.seenOf(origin) : noSeqs, [{ from: 1, to: seq }]);
        })
        .map(({ origin }) => origin),
  };
}
