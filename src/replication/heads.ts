import type { OriginId } from '../crdt/log-entry.ts';
import { contiguousHead, headOf } from '../crdt/seq-ranges.ts';
import type { Instant } from '../kernel/instant.ts';
import type { RegionFreshness } from './region-freshness.ts';
import type { ReplicatedLog } from './log.ts';
import {
  claimsMax,
  headsMax,
  originsMax,
  type RegionClaim,
  type Head,
  type HeadsMessage,
  type Token,
} from './messages.ts';
import type { OriginTable } from './origin-table.ts';
import { claimBytes, headBytes, headsHeaderBytes } from './sizes.ts';
import type { Stability } from './stability.ts';
import type { Topology } from './topology.ts';
import { assertRule } from './rules.ts';

interface HeldToken extends Token {
  readonly receivedMs: number;
}

/** At `atMs` (own clock) a log's head was this, and its clock showed this second. */
interface DatedHead {
  readonly head: number;
  readonly atMs: number;
  readonly stampS: number;
}

/** By how much the clocks of two machines may drift apart, as a share: far more than quartz clocks do. */
const driftMax = 0.0005;
const tokensMax = 256;
const recentMax = 64;
/** Above this number of members, claims about regions prove freshness, and a message carries a few heads only. */
const fewMembers = 64;
const headsAmongMany = 6;
/** The share of the room on a probe that claims may take. */
const claimsShare = 0.35;
const claimsPerProbeMax = 4;

/**
 * Tells peers how far logs have grown, and proves how fresh this replica is, by local clocks alone.
 *
 * A head says: "at most `ageMs` ago, this was the highest seq of that log". The receiver adds how long the message
 * travelled at most. It does not guess that from earlier round trips, since a packet may lie in a stopped process's
 * buffer for a minute: the message echoes a reading of the receiver's own clock, which bounds it (as in Cristian,
 * 1989). A message without an echo still shows which entries are missing, but proves no age.
 */
export class Heads {
  readonly #log: ReplicatedLog;
  readonly #origins: OriginTable;
  readonly #topology: Topology;
  readonly #regionFreshness: RegionFreshness;
  readonly #stability: Stability;
  /** Tells the tokens of this run from those of earlier ones. */
  readonly #life: number;
  readonly #startMs: number;
  /** The last token of each peer, by node id: it goes back with the next message. */
  readonly #tokens = new Map<string, HeldToken>();
  /** By row: a head above what is seen here. It proves freshness once the entries up to it have come. */
  readonly #awaited = new Map<number, DatedHead>();
  /** A ring of the rows with the newest heads. */
  readonly #recent = new Int32Array(recentMax).fill(-1);
  #recentAt = 0;
  /** Node ids whose heads are told first. */
  #priority: readonly string[] = [];
  /** Where the next message goes on among all origins, those with priority, and regions. */
  #originCursor = 0;
  #priorityCursor = 0;
  #regionCursor = 0;
  /** The origins of groups, by id. */
  groups: ReadonlyMap<string, OriginId> = new Map();

  constructor(options: {
    readonly log: ReplicatedLog;
    readonly origins: OriginTable;
    readonly topology: Topology;
    readonly regionFreshness: RegionFreshness;
    readonly stability: Stability;
    readonly random: () => number;
    readonly nowMs: number;
  }) {
    this.#log = options.log;
    this.#origins = options.origins;
    this.#topology = options.topology;
    this.#regionFreshness = options.regionFreshness;
    this.#stability = options.stability;
    this.#life = Math.floor(options.random() * 0x1_0000);
    this.#startMs = options.nowMs;
  }

  prioritise(nodeIds: Iterable<string>): void {
    this.#priority = [...nodeIds];
  }

  /** The origin under which a member or a group logs now. */
  originOf(id: string): OriginId | undefined {
    return this.#topology.peer(id)?.origin ?? this.groups.get(id);
  }

  /** Takes in a head that this gateway knows at first hand. */
  vouch(head: Head, nowMs: number): void {
    this.#learn(head, 0, nowMs);
  }

  /**
   * The message for a peer: this gateway's own head, claims about the named regions (by default, some regions in turn
   * within a share of the room), and other heads in the room that is left. Undefined when there is no room for a head.
   */
  compose(
    peerId: string,
    bytesMax: number,
    now: Instant,
    regions: readonly string[] = this.#someRegions(bytesMax),
  ): HeadsMessage | undefined {
    const own = this.#stability.own(now);
    const claims: RegionClaim[] = [];
    for (const region of regions.slice(0, claimsMax)) {
      const claim = this.#regionFreshness.claim(region, own, now.monoMs);
      if (claim !== undefined) claims.push(claim);
    }
    const left = bytesMax - headsHeaderBytes - claims.length * claimBytes;
    const room = Math.min(
      this.#topology.peers.size >= fewMembers ? headsAmongMany : headsMax,
      Math.floor(left / headBytes),
    );
    if (room < 1) return undefined;
    const existing = this.#tokens.get(peerId);
    return {
      kind: 'heads',
      by: this.#topology.self.id,
      token: { life: this.#life, atMs: this.#clock(now.monoMs) },
      echo:
        existing === undefined
          ? null
          : {
              life: existing.life,
              atMs: existing.atMs,
              heldMs: Math.floor(now.monoMs - existing.receivedMs),
            },
      claims,
      heads: this.#choose(room, peerId, now),
    };
  }

  /** A message with this gateway's own head and those of these groups, which must fit into it. */
  composeOfGroups(
    peerId: string,
    groupIds: readonly string[],
    now: Instant,
    regions: readonly string[] = [],
  ): HeadsMessage | undefined {
    const message = this.compose(
      peerId,
      headsHeaderBytes + regions.length * claimBytes + headBytes,
      now,
      regions,
    );
    if (message === undefined) return undefined;
    const heads = message.heads.slice(0, 1);
    for (const id of groupIds) {
      const origin = this.groups.get(id);
      this.#tell(heads, new Set(), origin && this.#origins.find(origin), now.monoMs);
    }
    return { ...message, heads };
  }

  /**
   * Takes in a peer's message. `behind` are the rows whose head is above what is seen here. `differs`: the peer's
   * claims have differed from what is seen here for a while. `roundTripMs` is set where the echo shows it. Calls
   * `ownHead` with how far the peer knows the log that this gateway writes.
   */
  receive(
    message: HeadsMessage,
    now: Instant,
    ownHead: (head: number) => void,
  ): {
    readonly behind: readonly number[];
    readonly differs: boolean;
    readonly roundTripMs: number | undefined;
  } {
    const roundTrip = this.#roundTrip(message, now.monoMs);
    const travelMs = roundTrip && roundTrip.tripMs + roundTrip.sinceMs * driftMax + 1;
    this.#tokens.delete(message.by);
    this.#tokens.set(message.by, { ...message.token, receivedMs: now.monoMs });
    if (this.#tokens.size > tokensMax) {
      for (const oldest of this.#tokens.keys()) {
        this.#tokens.delete(oldest);
        break;
      }
    }
    const behind: number[] = [];
    for (const entry of message.heads) {
      if (entry.origin === this.#log.origin) {
        ownHead(entry.head);
        continue;
      }
      if (this.#origins.find(entry.origin) === undefined && this.#origins.size >= originsMax) continue;
      if (this.#learn(entry, travelMs, now.monoMs)) behind.push(this.#origins.row(entry.origin));
    }
    let differs = false;
    if (travelMs !== undefined) {
      for (const claim of message.claims) {
        if (!this.#regionFreshness.receive(claim, travelMs, now.monoMs)) differs = true;
      }
    }
    return { behind, differs, roundTripMs: roundTrip?.tripMs };
  }

  /** All entries of an origin up to this seq are seen: an awaited head may prove freshness now. */
  reached(row: number, seenUpTo: number): void {
    const awaited = this.#awaited.get(row);
    if (awaited === undefined || seenUpTo < awaited.head) return;
    this.#awaited.delete(row);
    this.#prove(row, awaited);
    // The newest head may be reached as well, else it is awaited next.
    const { newsHead, newsAtMs, newsStampS } = this.#origins;
    const news = {
      head: newsHead[row] as number,
      atMs: newsAtMs[row] as number,
      stampS: newsStampS[row] as number,
    };
    if (news.atMs > awaited.atMs) this.#await(row, news, seenUpTo);
  }

  /** The age of the newest proof that all entries of an origin were here; undefined while there is none. */
  ageMs(origin: OriginId, nowMs: number): number | undefined {
    if (origin === this.#log.origin) return 0;
    const row = this.#origins.find(origin);
    const atMs = row === undefined ? Number.NEGATIVE_INFINITY : this.#regionFreshness.provenAtMs(row);
    return atMs === Number.NEGATIVE_INFINITY ? undefined : Math.max(0, Math.ceil(nowMs - atMs));
  }

  /** The row's log is about to be removed. */
  forget(row: number): void {
    this.#awaited.delete(row);
  }

  /** Returns whether the head is above what is seen here. */
  #learn(entry: Head, travelMs: number | undefined, nowMs: number): boolean {
    const origins = this.#origins;
    const row = origins.row(entry.origin);
    const seenUpTo = contiguousHead(origins.seen(row));
    origins.learnHead(row, entry.head);
    const atMs = travelMs === undefined ? Number.NEGATIVE_INFINITY : nowMs - entry.ageMs - travelMs;
    if (atMs > (origins.newsAtMs[row] as number)) {
      origins.newsAtMs[row] = atMs;
      origins.newsHead[row] = entry.head;
      origins.newsStampS[row] = entry.stampS;
      origins.seenStampS[row] = Math.max(0, entry.stampS - entry.seenLagS);
      this.#recent[this.#recentAt] = row;
      this.#recentAt = (this.#recentAt + 1) % recentMax;
    }
    this.#await(row, { head: entry.head, atMs, stampS: entry.stampS }, seenUpTo);
    return seenUpTo < entry.head;
  }

  #await(row: number, news: DatedHead, seenUpTo: number): void {
    if (seenUpTo >= news.head) this.#prove(row, news);
    // An awaited head stays until it is reached: under steady writes the newest one never would be.
    else if (!this.#awaited.has(row)) this.#awaited.set(row, news);
  }

  #prove(row: number, { head, atMs, stampS }: DatedHead): void {
    assertRule(5, contiguousHead(this.#origins.seen(row)) >= head);
    const { provenAtMs, provenStampS } = this.#origins;
    if (atMs > (provenAtMs[row] as number)) provenAtMs[row] = atMs;
    if (stampS > (provenStampS[row] as number)) provenStampS[row] = stampS;
  }

  /**
   * The round trip that a message's echo shows (`tripMs`), and the time since its token was given (`sinceMs`). The
   * message itself travelled no longer than that. Undefined without an echo of this run.
   */
  #roundTrip(
    { echo }: HeadsMessage,
    nowMs: number,
  ): { readonly tripMs: number; readonly sinceMs: number } | undefined {
    if (echo === null || echo.life !== this.#life) return undefined;
    const sinceMs = nowMs - this.#startMs - echo.atMs;
    const tripMs = sinceMs - echo.heldMs;
    return tripMs < 0 ? undefined : { tripMs, sinceMs };
  }

  /** The clock reading for a token: whole milliseconds, rounded down. A token that seems older only adds to ages. */
  #clock(monoMs: number): number {
    return Math.max(0, Math.floor(monoMs - this.#startMs));
  }

  #someRegions(bytesMax: number): readonly string[] {
    const regions = [...this.#topology.regions()];
    const count = Math.min(
      regions.length,
      claimsPerProbeMax,
      Math.floor((bytesMax * claimsShare) / claimBytes),
    );
    this.#regionCursor = (this.#regionCursor + count) % regions.length;
    return Array.from(
      { length: count },
      (_, i) => regions[(this.#regionCursor + i) % regions.length] as string,
    );
  }

  /**
   * The heads for a message with this much room: the own one, those with priority, the newest, and some of all others
   * in turn.
   */
  #choose(room: number, peerId: string, now: Instant): readonly Head[] {
    const own = this.#log.origin;
    const { stampS, seenStampS } = this.#stability.own(now);
    const heads: Head[] = [
      {
        origin: own,
        head: headOf(this.#log.originLog(own)?.seen ?? []),
        stampS,
        seenLagS: Math.max(0, stampS - seenStampS),
        ageMs: 0,
      },
    ];
    const chosen = new Set<number>();
    // The peer knows its own head best.
    const theirs = this.#topology.peer(peerId)?.origin;
    if (theirs !== undefined) chosen.add(this.#origins.find(theirs) ?? -1);
    const roundRobinRoom = room >= 6 ? 2 : 0;
    const priorityRoom = Math.ceil((room - 1 - roundRobinRoom) * 0.75);
    for (let i = 0; i < this.#priority.length && heads.length <= priorityRoom; i++) {
      this.#priorityCursor = (this.#priorityCursor + 1) % this.#priority.length;
      const origin = this.originOf(this.#priority[this.#priorityCursor] as string);
      this.#tell(heads, chosen, origin && this.#origins.find(origin), now.monoMs);
    }
    for (let i = 1; i <= recentMax && heads.length < room - roundRobinRoom; i++) {
      const row = this.#recent[(this.#recentAt - i + recentMax) % recentMax] as number;
      if (row < 0) break;
      this.#tell(heads, chosen, row, now.monoMs);
    }
    for (let i = 0; i < 16 && heads.length < room; i++) {
      this.#originCursor = (this.#originCursor + 1) % Math.max(1, this.#origins.size);
      this.#tell(heads, chosen, this.#originCursor, now.monoMs);
    }
    return heads;
  }

  /** Adds the newest known head of a row, unless it was chosen already or nothing dated is known. */
  #tell(heads: Head[], chosen: Set<number>, row: number | undefined, nowMs: number): void {
    if (row === undefined || chosen.has(row) || row >= this.#origins.size) return;
    const { newsAtMs, newsHead, newsStampS, seenStampS } = this.#origins;
    const atMs = newsAtMs[row] as number;
    if (atMs === Number.NEGATIVE_INFINITY) return;
    chosen.add(row);
    const stampS = newsStampS[row] as number;
    heads.push({
      origin: this.#origins.originAt(row),
      head: newsHead[row] as number,
      stampS,
      seenLagS: stampS - Math.min(stampS, seenStampS[row] as number),
      ageMs: Math.max(0, Math.ceil(nowMs - atMs)),
    });
  }
}
