import type { OriginId } from '../crdt/log-entry.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import { hashText, mix } from './hash.ts';

/** Another member of this datacenter, as membership knows it. */
export interface Peer {
  /** Node id. */
  readonly id: string;
  readonly name: string;
  readonly endpoint: Endpoint;
  readonly region: string;
  /** The origin under which it logs now. */
  readonly origin: OriginId;
  /** Not known to be dead: a suspect is live. Nothing is sent to, or awaited from, members that are not. */
  readonly live: boolean;
  readonly hasLeft?: boolean;
  /** Smoothed or estimated round trip. */
  readonly rttMs: number;
}

export interface Self {
  readonly id: string;
  readonly region: string;
}

/** How many children a node of a region's tree has. */
const arity = 8;

/** The live members of one region, in no order; `hashes` are those of their node ids. */
interface Region {
  readonly name: string;
  readonly ids: string[];
  readonly hashes: number[];
  /** Raised whenever the live members change: what was cached for another epoch is stale. */
  epoch: number;
}

interface Cached {
  readonly epoch: number;
  readonly ids: readonly string[];
}

const none: readonly string[] = [];

/** How many results are cached: enough for the origins that write. The value is an estimate. */
const cachedMax = 512;

/**
 * Decides who forwards whose entries to whom. Each gateway computes it from membership alone, and gateways that see the
 * same members agree.
 *
 * In each region the live members are ranked by a hash of (origin, member): rendezvous hashing (Thaler and Ravishankar,
 * 1998). So every origin has its own order, and load spreads. The first member is the region's *relay* for that origin,
 * the second its standby. The order, read as a heap with `arity` children, is the region's tree. In its own region the
 * writer stands first. A change of membership moves only the trees in which the member had children.
 *
 * Methods take the origin as `key`; other keys give other orders, for bridges and hints.
 */
export class Topology {
  readonly self: Self;
  readonly #peers = new Map<string, Peer>();
  readonly #regions = new Map<string, Region>();
  readonly #ownRegion: Region;
  readonly #relays = new Map<string, Cached>();
  readonly #children = new Map<string, Cached>();

  constructor(self: Self) {
    this.self = self;
    this.#ownRegion = this.#region(self.region);
    this.#addLive(this.#ownRegion, self.id);
  }

  get peers(): ReadonlyMap<string, Peer> {
    return this.#peers;
  }

  peer(id: string): Peer | undefined {
    return this.#peers.get(id);
  }

  /** Names of the regions that have live members, this gateway's own included. */
  *regions(): Iterable<string> {
    for (const region of this.#regions.values()) if (region.ids.length > 0) yield region.name;
  }

  /** Node ids of the live members of a region; in the own region that includes this gateway. */
  liveIn(region: string): readonly string[] {
    return this.#regions.get(region)?.ids ?? none;
  }

  /** Node id of a random live member of a region, not of this gateway; undefined when there is none. */
  randomMember(region: string, random: () => number): string | undefined {
    const ids = this.liveIn(region);
    const start = Math.floor(random() * ids.length);
    const id = ids[start] === this.self.id ? ids[(start + 1) % ids.length] : ids[start];
    return id === this.self.id ? undefined : id;
  }

  /** As `randomMember`, of a random region. */
  randomPeer(random: () => number): string | undefined {
    const regions = [...this.regions()];
    return this.randomMember(regions[Math.floor(random() * regions.length)] ?? '', random);
  }

  set(peer: Peer): void {
    const existing = this.#peers.get(peer.id);
    this.#peers.set(peer.id, peer);
    if (existing?.live === true && (!peer.live || existing.region !== peer.region))
      this.#removeLive(existing);
    if (peer.live && (existing?.live !== true || existing.region !== peer.region)) {
      this.#addLive(this.#region(peer.region), peer.id);
    }
  }

  delete(id: string): void {
    const existing = this.#peers.get(id);
    if (existing === undefined) return;
    this.#peers.delete(id);
    if (existing.live) this.#removeLive(existing);
  }

  /** The region of a peer, if it is not this one. */
  farRegionOf(id: string): string | undefined {
    const region = this.#peers.get(id)?.region;
    return region === this.self.region ? undefined : region;
  }

  /** The member that writes this origin now, as far as membership tells. */
  writerOf(origin: OriginId): Peer | undefined {
    for (const peer of this.#peers.values()) if (peer.origin === origin) return peer;
    return undefined;
  }

  /** A region's relay for an origin, its standby, and a third one, as far as they exist. */
  relays(key: string, region: string): readonly string[] {
    const members = this.#regions.get(region);
    if (members === undefined) return none;
    const name = `${region} ${key}`;
    const cached = this.#relays.get(name);
    if (cached?.epoch === members.epoch) return cached.ids;
    const ids = lowest(members, hashText(key), 3);
    remember(this.#relays, name, { epoch: members.epoch, ids });
    return ids;
  }

  /**
   * The members to which a gateway of this region forwards an origin's entries. `lead`: it stands at the root, as the
   * writer, or because it got the entries in place of the region's relay. Then it serves the root's children, too.
   */
  childrenOf(key: string, writerId: string, memberId: string, lead: boolean): readonly string[] {
    const name = `${key} ${memberId} ${lead ? 1 : 0}`;
    const cached = this.#children.get(name);
    if (cached?.epoch === this.#ownRegion.epoch) return cached.ids;
    const ids = this.#computeChildren(key, writerId, memberId, lead);
    remember(this.#children, name, { epoch: this.#ownRegion.epoch, ids });
    return ids;
  }

  /** Whether this gateway is the root of its region's tree for an origin: the first to get its entries. */
  isRoot(key: string, writerId: string): boolean {
    return this.#positionOf(hashText(key), writerId, this.self.id) === 0;
  }

  /** The member of this region that forwards an origin's entries to this gateway; undefined for the root. */
  parent(key: string, writerId: string): string | undefined {
    const position = this.#positionOf(hashText(key), writerId, this.self.id);
    return position === 0 ? undefined : this.#order(key, writerId)[Math.floor((position - 1) / arity)];
  }

  /** The member of a region that syncs with another region after a partition, then its standbys. */
  bridges(region: string, other: string): readonly string[] {
    return this.relays(`bridge ${other}`, region);
  }

  /** An order of the names that depends on the key only. */
  shuffled(key: string, names: Iterable<string>): readonly string[] {
    const keyHash = hashText(key);
    return [...names].toSorted(
      (a, b) => rankOf(keyHash, hashText(a)) - rankOf(keyHash, hashText(b)) || (a < b ? -1 : 1),
    );
  }

  #computeChildren(key: string, writerId: string, memberId: string, lead: boolean): readonly string[] {
    const { ids } = this.#ownRegion;
    const position = this.#positionOf(hashText(key), writerId, memberId);
    // Most members are leaves of the tree, which shows without sorting.
    if (!lead && position * arity + 1 >= ids.length) return none;
    const order = this.#order(key, writerId);
    const children = order.slice(position * arity + 1, (position + 1) * arity + 1);
    if (!lead || position === 0) return children;
    const first = order.slice(0, arity + 1).filter((id) => id !== memberId && !children.includes(id));
    return [...first, ...children];
  }

  /** A member's position in the order of `#order`, from 0. */
  #positionOf(keyHash: number, writerId: string, memberId: string): number {
    if (memberId === writerId) return 0;
    const { ids, hashes } = this.#ownRegion;
    const rank = rankOf(keyHash, hashText(memberId));
    let position = 0;
    for (let i = 0; i < ids.length; i++) {
      const id = ids[i] as string;
      if (id === memberId) continue;
      if (id === writerId) position += 1;
      else {
        const other = rankOf(keyHash, hashes[i] as number);
        if (other < rank || (other === rank && id < memberId)) position += 1;
      }
    }
    return position;
  }

  /** The members of this region as the tree for a key has them: the root first. */
  #order(key: string, writerId: string): readonly string[] {
    const keyHash = hashText(key);
    const { ids, hashes } = this.#ownRegion;
    const ranked = ids.map((id, i) => ({
      id,
      rank: id === writerId ? -1 : rankOf(keyHash, hashes[i] as number),
    }));
    ranked.sort((a, b) => a.rank - b.rank || (a.id < b.id ? -1 : 1));
    return ranked.map(({ id }) => id);
  }

  #region(name: string): Region {
    let region = this.#regions.get(name);
    if (region === undefined) {
      region = { name, ids: [], hashes: [], epoch: 0 };
      this.#regions.set(name, region);
    }
    return region;
  }

  #addLive(region: Region, id: string): void {
    region.ids.push(id);
    region.hashes.push(hashText(id));
    region.epoch += 1;
  }

  #removeLive(peer: Peer): void {
    const region = this.#region(peer.region);
    const i = region.ids.indexOf(peer.id);
    if (i < 0) return;
    const lastId = region.ids.pop() as string;
    const lastHash = region.hashes.pop() as number;
    if (i < region.ids.length) {
      region.ids[i] = lastId;
      region.hashes[i] = lastHash;
    }
    region.epoch += 1;
  }
}

function rankOf(keyHash: number, memberHash: number): number {
  return mix(keyHash, memberHash) >>> 0;
}

function remember(cache: Map<string, Cached>, name: string, cached: Cached): void {
  if (cache.size >= cachedMax) cache.clear();
  cache.set(name, cached);
}

/** The ids with the `count` lowest ranks, in order, found without sorting all. */
function lowest(region: Region, keyHash: number, count: number): readonly string[] {
  const best: { readonly id: string; readonly rank: number }[] = [];
  region.ids.forEach((id, i) => {
    const rank = rankOf(keyHash, region.hashes[i] as number);
    let at = best.length;
    while (at > 0) {
      const above = best[at - 1] as { readonly id: string; readonly rank: number };
      if (above.rank < rank || (above.rank === rank && above.id < id)) break;
      at -= 1;
    }
    if (at < count) best.splice(at, 0, { id, rank });
    if (best.length > count) best.pop();
  });
  return best.map(({ id }) => id);
}
