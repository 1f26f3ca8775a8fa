import type { Instant } from '../kernel/instant.ts';
import type { Topology } from './topology.ts';

/** The interval grows with the number of senders that a region's hub must hear, within these bounds. The values are estimates. */
const everyMsMin = 1000;
const everyMsMax = 10_000;
const perSenderMs = 45;
/** The heads of this many groups fit on every probe. */
const fewGroups = 3;
/** Heads of groups in one packet. */
const groupsMax = 15;
/** In a region of at most this many gateways, each can afford to tell all others. */
const fewNeighbours = 8;

export interface Heartbeat {
  /** Node id. */
  readonly to: string;
  /** The regions to claim something of. */
  readonly regions: readonly string[];
  /** Ids of the groups whose heads it carries. If omitted: some heads in turn. */
  readonly groups?: readonly string[];
}

/**
 * Decides to whom this gateway sends a `heads` message of its own accord, beside those that ride on probes.
 *
 * Each region has a *hub*, chosen as relays are, but one for all origins. Every member tells its hub, hubs tell each
 * other, and a hub tells the members of its region. So heads of all regions arrive after three hops at most, and each
 * member sends one small packet per interval, whatever the size of the fleet. Nothing is answered: the echo in each
 * message bounds how long it travelled.
 *
 * Groups are in no claim. Where there are many, a probe rarely carries the head of a given one, so their heads take the same three
 * hops. A small region also skips its hub, since regional reads are only as fresh as its own heads.
 */
export class Heartbeats {
  readonly #topology: Topology;
  readonly #random: () => number;
  #nextMs: number;
  /** The region of each group, by id. */
  groups: ReadonlyMap<string, string | undefined> = new Map();

  constructor(topology: Topology, random: () => number, nowMs: number) {
    this.#topology = topology;
    this.#random = random;
    this.#nextMs = nowMs + everyMsMin * random();
  }

  get nextMs(): number {
    return this.#nextMs;
  }

  /** Empty before the interval is over. */
  due(now: Instant): readonly Heartbeat[] {
    if (now.monoMs < this.#nextMs) return [];
    const { self } = this.#topology;
    const regions = [...this.#topology.regions()];
    const neighbours = this.#topology.liveIn(self.region);
    const everyMs = Math.min(
      everyMsMax,
      Math.max(everyMsMin, perSenderMs * (neighbours.length + regions.length)),
    );
    this.#nextMs = now.monoMs + everyMs * (0.9 + 0.2 * this.#random());
    const hub = this.#hub(self.region);
    if (hub === undefined) return [];
    const others = neighbours.filter((id) => id !== self.id);
    const all = this.groups.size > fewGroups ? [...this.groups.keys()] : [];
    const near = all.length > 0 && {
      groups: all.filter((id) => this.groups.get(id) === self.region).slice(0, groupsMax),
    };
    if (hub !== self.id) {
      const receivers = near && neighbours.length <= fewNeighbours ? others : [hub];
      return receivers.map((to) => ({ to, regions: [], ...near }));
    }
    const told: Heartbeat[] = others.map((to) => ({ to, regions }));
    for (let i = 0; i < all.length; i += groupsMax)
      for (const to of others) told.push({ to, regions: [], groups: all.slice(i, i + groupsMax) });
    for (const region of regions) {
      const other = region === self.region ? undefined : this.#hub(region);
      if (other !== undefined) told.push({ to: other, regions: [self.region], ...near });
    }
    return told;
  }

  #hub(region: string): string | undefined {
    return this.#topology.relays('hub', region)[0];
  }
}
