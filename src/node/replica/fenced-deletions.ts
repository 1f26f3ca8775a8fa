import type { OriginId } from '../../crdt/log-entry.ts';
import { headOf, missingRanges, type SeqRanges } from '../../crdt/seq-ranges.ts';
import { hashText } from '../../replication/hash.ts';
import type { Dot } from '../../replication/log.ts';
import { Kind } from '../../state/kinds.ts';
import type { Row } from '../../state/store.ts';
import type { ZoneValue } from '../../state/values.ts';
import { lends, type Zone } from '../../state/zones/zones.ts';
import type { Origin } from './origins.ts';
import type { ReplicaCore } from './replica-core.ts';

/** A log that can have had a tombstone which would have been a conflict. */
export interface FencedDeletion {
  readonly zone: Zone;
  readonly origin: Origin;
  readonly term: number;
  /** The first entry of the log that the peer has seen and this replica has not. Undefined: there is none. */
  readonly unseen: number | undefined;
}

/**
 * Judges the deletions that a peer's whole state implies. Their tombstones are gone, so their writers are unknown. But a tombstone
 * that counts is in an entry that the peer has seen and this replica has not:
 *
 *   the old owner's log   1: put k   | fence |   2: delete k (collected)
 *   The new owner has seen entry 1. Entry 2 is beyond the fence, and no other unseen entry can have written k. So k stays.
 *
 * The zone's owner has all entries that count, so it is never in doubt. Another replica may drop k, and gets it back when the owner
 * settles the conflict.
 */
export class FencedDeletions {
  readonly #core: ReplicaCore;
  readonly #logs: readonly { origin: Origin; head: number; unseen: number | undefined }[];
  /** By kind and the terms of the grants that can have overwritten a row. */
  readonly #verdicts = new Map<string, FencedDeletion | undefined>();

  /** `context`: what the peer has seen. */
  constructor(core: ReplicaCore, context: ReadonlyMap<OriginId, SeqRanges>) {
    this.#core = core;
    this.#logs = [...context].flatMap(([id, seen]) => {
      const origin = core.origins.get(id);
      if (origin === undefined) return [];
      return {
        origin,
        head: headOf(seen),
        unseen: missingRanges(seen, core.origins.seenOf(origin))[0]?.from,
      };
    });
  }

  /** Undefined: the deletion of this row counts. */
  of(row: Row): FencedDeletion | undefined {
    const { zones } = this.#core;
    const zone = zones.ofRegister(row.kind, row.key);
    if (zone === undefined) return undefined;
    const grants = zones
      .grantsOver(row.kind === Kind.kv ? row.key : zone.value.prefix)
      .filter(({ term }) => term >= row.term);
    const name = [row.kind, zone.value.term, ...grants.map(({ term }) => term)].join();
    if (!this.#verdicts.has(name)) this.#verdicts.set(name, this.#judge(row, zone, grants));
    return this.#verdicts.get(name);
  }

  #judge({ kind, key }: Row, zone: Zone, grants: readonly ZoneValue[]): FencedDeletion | undefined {
    const fenced: FencedDeletion[] = [];
    for (const grant of grants) {
      const { term } = grant;
      const successor = zone.chain[zone.chain.indexOf(grant) - 1];
      // An owner that has delegated the zone itself has not written in it since.
      const mayBeUnaware = successor === undefined || successor.cause === 'taken-over' || lends(grant, kind);
      for (const { origin, head, unseen } of this.#logs) {
        const standing = (seq: number): string =>
          this.#core.zones.judge(kind, key, term, { origin: origin.id, seq, nodeId: origin.nodeId }).kind;
        if (unseen !== undefined && standing(unseen) === 'legitimate') return undefined;
        if (mayBeUnaware && standing(head) === 'over') fenced.push({ zone, origin, term, unseen });
      }
    }
    return fenced.find(({ unseen }) => unseen !== undefined) ?? fenced[0];
  }
}

/**
 * The seq under which a fenced deletion is listed as a conflict. It is not above the log's mark, since those entries are never sent
 * again. Conflicts are looked up by their dots, so those of a large tree are spread over the entries.
 */
export function seqOfDeletion(key: string, origin: OriginId, unseen: number, marks: readonly Dot[]): number {
  const mark = marks.find((each) => each.origin === origin)?.seq ?? unseen;
  return unseen + ((hashText(key) >>> 0) % Math.max(1, mark - unseen + 1));
}
