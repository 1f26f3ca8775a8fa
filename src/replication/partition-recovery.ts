import type { GapRepair } from './gap-repair.ts';
import type { Sync } from './sync.ts';
import type { Peer, Topology } from './topology.ts';

/** How long members that come back are gathered, to be handled together. */
export const gatherMs = 50;

/** How long the second bridge of a region waits for the first one. It would otherwise fetch the same entries across the WAN. */
const standbyMs = 4000;
/** How long syncs with further regions wait, so that news from the first one can reach this region's members. */
const laterRegionMs = 600;

/**
 * Plans syncs after a partition heals. For every pair of regions one gateway on each side, the *bridge*, syncs with the
 * other side's bridge; a second one stands by. What a bridge fetches reaches the rest of its region through sync hints.
 * Where many regions came back at once, this one was cut off: it syncs with one of them first, since the others will
 * most likely have the same.
 */
export class PartitionRecovery {
  readonly #topology: Topology;
  readonly #sync: Sync;
  readonly #gapRepair: GapRepair;
  readonly #random: () => number;
  #returned: Peer[] = [];
  #dueMs = Number.POSITIVE_INFINITY;

  constructor(topology: Topology, sync: Sync, gapRepair: GapRepair, random: () => number) {
    this.#topology = topology;
    this.#sync = sync;
    this.#gapRepair = gapRepair;
    this.#random = random;
  }

  get nextMs(): number {
    return this.#dueMs;
  }

  /** A member that was taken for dead is alive. */
  memberReturned(peer: Peer, nowMs: number): void {
    this.#returned.push(peer);
    this.#dueMs = Math.min(this.#dueMs, nowMs + gatherMs);
  }

  tick(nowMs: number): void {
    if (nowMs < this.#dueMs) return;
    const { self } = this.#topology;
    const returned = this.#returned;
    this.#returned = [];
    this.#dueMs = Number.POSITIVE_INFINITY;
    const regions = new Set<string>();
    for (const { id, region } of returned) {
      if (region !== self.region) regions.add(region);
      else if (this.#topology.relays(`returned ${id}`, region).includes(self.id)) {
        this.#sync.plan(id, nowMs + 200 * this.#random());
      }
    }
    const ordered = this.#topology.shuffled(`returned ${self.region}`, regions);
    ordered.forEach((region, i) => {
      const rank = this.#topology.bridges(self.region, region).indexOf(self.id);
      const there = this.#topology.bridges(region, self.region)[0];
      if (rank < 0 || rank > 1 || there === undefined) return;
      const laterMs = i === 0 ? 0 : laterRegionMs * (1 + this.#random() / 2);
      this.#sync.plan(there, nowMs + rank * standbyMs + laterMs);
    });
    if (regions.size > 0) this.#gapRepair.leaveToBridges(nowMs);
    this.#gapRepair.retrySoon(nowMs);
  }
}
