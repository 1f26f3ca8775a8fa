import type { OriginId } from '../crdt/log-entry.ts';
import { hashText, mix } from './hash.ts';
import { unsigned, type RegionClaim } from './messages.ts';
import type { OriginTable } from './origin-table.ts';

/** How many earlier digests of a region are kept, to recognise claims that are a little behind what is seen here. */
const historyLength = 32;
/** How long a computed minimum over a region's members is used again. The value is an estimate. */
const minimumMs = 1000;
/** How long a claim that does not fit yet is kept, while entries are on their way. */
const pendingMs = 10_000;

/** A claim that a peer made, with the time (own clock) at which it held at the earliest. */
interface HeardClaim {
  readonly claim: RegionClaim;
  readonly atMs: number;
  readonly heardMs: number;
}

/** The live members of one region, and what is known of all of them together. */
interface Region {
  readonly hash: number;
  /** Rows (in `OriginTable`) of the members' origins. */
  readonly rows: number[];
  /** Exclusive ors over the members: of their origins' names, and of what was seen of their logs. */
  members: number;
  seen: number;
  readonly history: Int32Array;
  historyAt: number;
  /** What is proved of all members alike, as `OriginTable` has it of each alone. */
  provenAtMs: number;
  provenStampS: number;
  seenStampS: number;
  /** When `seenStampS` held. */
  seenStampAtMs: number;
  pending: HeardClaim | undefined;
  minimumAtMs: number;
  minimum: Minimum;
}

/** The minimum over some members of when (own clock), and up to which stamps, what they wrote and had seen is known. */
interface Minimum {
  readonly atMs: number;
  readonly stampS: number;
  readonly seenStampS: number;
}

/** The clock reading of this gateway, and up to which stamp it has seen everything; in seconds. */
export interface OwnStamps {
  readonly stampS: number;
  readonly seenStampS: number;
}

const never = Number.NEGATIVE_INFINITY;
const minimumOfNone: Minimum = {
  atMs: Number.POSITIVE_INFINITY,
  stampS: 0xffff_ffff,
  seenStampS: 0xffff_ffff,
};

/**
 * Proves freshness for all members of a region at once.
 *
 * A gateway claims: "What I have seen of the logs of this region's live members digests to D, and I had everything that
 * they had written `ageMs` ago." A receiver whose own digest is D, or was D a moment ago, has it as well. So one entry
 * of twenty bytes replaces one head per member, and a thousand gateways tell each other about all of them in one
 * packet. Gateways need not agree on who the members are: where they see different members, digests differ, the claim
 * proves nothing, and what heads prove of single origins still stands.
 */
export class RegionFreshness {
  readonly #origins: OriginTable;
  readonly #byHash = new Map<number, Region>();
  readonly #regions: Region[] = [];
  /** By row: 1 + the index in `#regions` of the live member that writes this origin; 0 where no live member does. */
  #regionOf = new Uint16Array(16);
  #ownRow = -1;
  /** Rows of members that do not live now and are not forgotten: they hold back what all members have seen. */
  readonly #unreachable = new Set<number>();
  /** Rows of groups. They hold it back too, and are in no claim: only heads prove their freshness. */
  #groups: readonly number[] = [];

  constructor(origins: OriginTable) {
    this.#origins = origins;
    origins.onChange = (row, change) => this.#seenChanged(row, change);
  }

  /** Names this gateway's own origin: what is known of it is always fresh, so minima leave it out. */
  setOwn(origin: OriginId): void {
    this.#ownRow = this.#origins.row(origin);
  }

  setGroups(origins: Iterable<OriginId>): void {
    this.#groups = [...origins].map((origin) => this.#origins.row(origin));
  }

  /** A live member of a region writes this origin. */
  addOrigin(name: string, origin: OriginId): void {
    const region = this.#region(name);
    const row = this.#origins.row(origin);
    if (row >= this.#regionOf.length) {
      const grown = new Uint16Array(Math.max(row + 1, this.#regionOf.length * 2));
      grown.set(this.#regionOf);
      this.#regionOf = grown;
    }
    this.#unreachable.delete(row);
    if (this.#regionOf[row] !== 0) return;
    this.#moveProofsToMembers(region);
    region.rows.push(row);
    region.members ^= mix(hashText(origin), region.hash);
    region.seen ^= this.#origins.contribution(row);
    this.#regionOf[row] = this.#regions.indexOf(region) + 1;
    this.#recordDigest(region);
  }

  /** No live member writes this origin any more. `isMember`: its writer is not forgotten, and may come back. */
  removeOrigin(name: string, origin: OriginId, isMember: boolean): void {
    const region = this.#region(name);
    const row = this.#origins.row(origin);
    if (isMember) this.#unreachable.add(row);
    else this.#unreachable.delete(row);
    const i = region.rows.indexOf(row);
    if (i < 0) return;
    this.#moveProofsToMembers(region);
    const last = region.rows.pop() as number;
    if (i < region.rows.length) region.rows[i] = last;
    region.members ^= mix(hashText(origin), region.hash);
    region.seen ^= this.#origins.contribution(row);
    this.#regionOf[row] = 0;
    this.#recordDigest(region);
  }

  /** As `OriginTable` has it, or better where a claim proves more. The same holds for the next two. */
  provenAtMs(row: number): number {
    const own = this.#origins.provenAtMs[row] as number;
    return Math.max(own, this.#regionAt(row)?.provenAtMs ?? never);
  }

  provenStampS(row: number): number {
    const own = this.#origins.provenStampS[row] as number;
    return Math.max(own, this.#regionAt(row)?.provenStampS ?? 0);
  }

  seenStampS(row: number): number {
    const region = this.#regionAt(row);
    const older = region === undefined || region.seenStampAtMs <= (this.#origins.newsAtMs[row] as number);
    // The later report counts even if its stamp is lower: it falls when a member joins.
    return older ? (this.#origins.seenStampS[row] as number) : region.seenStampS;
  }

  /** Over all members but this gateway, including those that do not live now. */
  minimumOfAll(nowMs: number): Minimum {
    let minimum = minimumOfNone;
    for (const region of this.#regions) minimum = lower(minimum, this.#minimumOf(region, nowMs));
    for (const row of [...this.#unreachable, ...this.#groups]) minimum = lower(minimum, this.#ofMember(row));
    return minimum;
  }

  /** What this gateway can claim of a region now; undefined while nothing is proved of one of its members. */
  claim(name: string, own: OwnStamps, nowMs: number): RegionClaim | undefined {
    const region = this.#byHash.get(hashText(name));
    if (region === undefined || region.rows.length === 0) return undefined;
    const minimum = this.#minimumOf(region, nowMs);
    if (minimum.atMs === never) return undefined;
    const isOwn = region.rows.includes(this.#ownRow);
    const atMs = Math.min(nowMs, minimum.atMs);
    const stampS = isOwn ? Math.min(own.stampS, minimum.stampS) : minimum.stampS;
    const seenStampS = isOwn ? Math.min(own.seenStampS, minimum.seenStampS) : minimum.seenStampS;
    return {
      region: unsigned(region.hash),
      digest: unsigned(digestOf(region)),
      ageMs: Math.max(0, Math.ceil(nowMs - atMs)),
      stampS,
      seenLagS: Math.max(0, stampS - seenStampS),
    };
  }

  /**
   * Takes in a peer's claim that travelled `travelMs` at most. Returns false when what was seen here has differed from
   * the peer's claims for `pendingMs`: entries may be missing that are not on their way.
   */
  receive(claim: RegionClaim, travelMs: number, nowMs: number): boolean {
    const region = this.#byHash.get(claim.region | 0);
    if (region === undefined) return true;
    const heard = { claim, atMs: nowMs - claim.ageMs - travelMs, heardMs: nowMs };
    if (region.history.includes(claim.digest | 0)) {
      prove(region, heard);
      return true;
    }
    const { pending } = region;
    if (pending !== undefined && nowMs - pending.heardMs < pendingMs) return true;
    region.pending = heard;
    return pending === undefined;
  }

  #seenChanged(row: number, change: number): void {
    const region = this.#regionAt(row);
    if (region === undefined) return;
    region.seen ^= change;
    this.#recordDigest(region);
  }

  #recordDigest(region: Region): void {
    const digest = digestOf(region);
    region.historyAt = (region.historyAt + 1) % historyLength;
    region.history[region.historyAt] = digest;
    const { pending } = region;
    if (pending === undefined || (pending.claim.digest | 0) !== digest) return;
    region.pending = undefined;
    prove(region, pending);
  }

  #regionAt(row: number): Region | undefined {
    const number = this.#regionOf[row];
    return number === undefined || number === 0 ? undefined : this.#regions[number - 1];
  }

  #region(name: string): Region {
    const hash = hashText(name);
    let region = this.#byHash.get(hash);
    if (region === undefined) {
      region = {
        hash,
        rows: [],
        members: 0,
        seen: 0,
        history: new Int32Array(historyLength),
        historyAt: 0,
        provenAtMs: never,
        provenStampS: 0,
        seenStampS: 0,
        seenStampAtMs: never,
        pending: undefined,
        minimumAtMs: never,
        minimum: minimumOfNone,
      };
      this.#byHash.set(hash, region);
      this.#regions.push(region);
    }
    return region;
  }

  /** Before the members of a region change: notes for each member what was proved of all together. */
  #moveProofsToMembers(region: Region): void {
    const { provenAtMs, provenStampS, seenStampS } = this.#origins;
    for (const row of region.rows) {
      const seenStamp = this.seenStampS(row);
      provenAtMs[row] = Math.max(provenAtMs[row] as number, region.provenAtMs);
      provenStampS[row] = Math.max(provenStampS[row] as number, region.provenStampS);
      seenStampS[row] = seenStamp;
    }
    region.provenAtMs = never;
    region.provenStampS = 0;
    region.seenStampS = 0;
    region.seenStampAtMs = never;
    region.pending = undefined;
    region.minimumAtMs = never;
    region.history.fill(0);
  }

  /** Over the members of a region, without this gateway. */
  #minimumOf(region: Region, nowMs: number): Minimum {
    if (nowMs - region.minimumAtMs < minimumMs) return region.minimum;
    let minimum = minimumOfNone;
    for (const row of region.rows) if (row !== this.#ownRow) minimum = lower(minimum, this.#ofMember(row));
    region.minimumAtMs = nowMs;
    region.minimum = minimum;
    return minimum;
  }

  #ofMember(row: number): Minimum {
    return {
      atMs: this.provenAtMs(row),
      stampS: this.provenStampS(row),
      seenStampS: this.seenStampS(row),
    };
  }
}

function lower(a: Minimum, b: Minimum): Minimum {
  return {
    atMs: Math.min(a.atMs, b.atMs),
    stampS: Math.min(a.stampS, b.stampS),
    seenStampS: Math.min(a.seenStampS, b.seenStampS),
  };
}

function prove(region: Region, { claim, atMs }: HeardClaim): void {
  if (atMs > region.provenAtMs) region.provenAtMs = atMs;
  if (claim.stampS > region.provenStampS) region.provenStampS = claim.stampS;
  if (atMs > region.seenStampAtMs) {
    region.seenStampAtMs = atMs;
    region.seenStampS = Math.max(0, claim.stampS - claim.seenLagS);
  }
}

/** Never 0: that marks an empty place in `history`. */
function digestOf({ members, seen }: Region): number {
  return mix(members, seen) || 1;
}
