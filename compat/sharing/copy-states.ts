import { contiguousHead, type SeqRanges } from '../../src/crdt/seq-ranges.ts';
import { copyAgeMs, progressOf, type StoredFollow } from '../../src/state/sharing/settings.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { FleetPort, Freshness } from '../fleet/fleet-port.ts';

export interface CopyStatesOptions {
  readonly view: ReadView;
  readonly fleet: Pick<FleetPort, 'freshness'>;
  /** What this gateway has received of the log that a row came with; undefined once that log was removed. */
  readonly seenOf: (origin: number) => SeqRanges | undefined;
  readonly wallMs: () => number;
}

/** A copy that is older counts as cut off from its home. */
export const copyFreshMsMax = 5000;

/** How far each copy can be trusted at this gateway, which may be behind the copy's writer. */
export class CopyStates {
  readonly #options: CopyStatesOptions;

  constructor(options: CopyStatesOptions) {
    this.#options = options;
  }

  /** Undefined until this gateway has had the complete copy: before that, a missing row would look like a valid result. */
  freshness({ id, facts, origin, seq }: StoredFollow): Freshness | undefined {
    const { view, fleet, seenOf, wallMs } = this.#options;
    const root = fleet.freshness({ kind: 'key', key: '' });
    const seen = seenOf(origin);
    // Log entries arrive in any order, so the one that says "complete" may be ahead of the rows.
    if (facts === null || root.incomplete === true || (seen !== undefined && contiguousHead(seen) < seq)) {
      return undefined;
    }
    const ageMs = copyAgeMs(view, id, wallMs(), root.lastContactMs);
    if (ageMs === undefined) return undefined;
    const knownLeader = ageMs < copyFreshMsMax && progressOf(view).copies[id]?.problem === '';
    return { knownLeader, lastContactMs: ageMs, remote: true };
  }
}
