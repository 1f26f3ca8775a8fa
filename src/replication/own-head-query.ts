import type { Links } from './links.ts';
import type { Outbox } from './outbox.ts';
import type { OwnLog } from './own-log.ts';
import type { Topology } from './topology.ts';

/** How many members are asked at the start, at most. The value is an estimate. */
const askedMax = 256;
/** How often unanswered questions are looked at, and how many go out each time: a larger burst would lose packets. */
const everyMs = 50;
const packetsPerTickMax = 64;
/** A question is repeated after this time and a round trip, then less often, and given up after this many tries. */
const slackMs = 150;
const triesMax = 20;
/** A member first heard of later than this after the start is new, and knows no log of earlier runs. */
const newcomersAfterMs = 20_000;

/**
 * Asks other members how far they know the log that this gateway writes, because its database may be a restored backup.
 *
 * The last entries of the log may have reached a single member, so every member is asked, by a small packet. In a large
 * fleet, `askedMax` members are, among them those to which the writer itself sends its entries: all others have them
 * from these. A member that was away is asked when it comes back.
 */
export class OwnHeadQuery {
  readonly #ownLog: OwnLog;
  readonly #topology: Topology;
  readonly #links: Links;
  readonly #outbox: Outbox;
  readonly #startMs: number;
  readonly #answered = new Set<string>();
  /** Members that have not responded, by node id. */
  readonly #asked = new Map<string, { dueMs: number; tries: number }>();
  #nextMs = Number.POSITIVE_INFINITY;
  /** Whom to ask at the start was chosen. */
  #hasChosen = false;

  constructor(ownLog: OwnLog, topology: Topology, links: Links, outbox: Outbox, nowMs: number) {
    this.#ownLog = ownLog;
    this.#topology = topology;
    this.#links = links;
    this.#outbox = outbox;
    this.#startMs = nowMs;
  }

  get nextMs(): number {
    return this.#nextMs;
  }

  /** How many members have responded. */
  get answers(): number {
    return this.#answered.size;
  }

  hasAnswered(id: string): boolean {
    return this.#answered.has(id);
  }

  /** A member came back to life, or is heard of for the first time (`isNew`). */
  memberIsAlive(id: string, isNew: boolean, nowMs: number): void {
    if (this.#answered.has(id) || (isNew && nowMs > this.#startMs + newcomersAfterMs)) return;
    // At the start all members are named in one step. The next tick chooses among them.
    if (this.#hasChosen) this.#asked.set(id, { dueMs: nowMs, tries: 0 });
    this.#nextMs = Math.min(this.#nextMs, nowMs);
  }

  forget(id: string): void {
    this.#answered.delete(id);
    this.#asked.delete(id);
  }

  answered(by: string): void {
    this.#answered.add(by);
    this.#asked.delete(by);
  }

  /** Whether a member has answered, and no answer is awaited from one that `counts`. */
  isComplete(counts: (nodeId: string) => boolean): boolean {
    return this.#answered.size > 0 && !this.isAwaiting(counts);
  }

  /** Whether a member that `counts` was asked and has not responded. */
  isAwaiting(counts: (nodeId: string) => boolean): boolean {
    for (const id of this.#asked.keys()) if (counts(id)) return true;
    return false;
  }

  tick(nowMs: number): void {
    if (nowMs < this.#nextMs) return;
    const { atStart } = this.#ownLog;
    if (!this.#hasChosen) this.#choose(nowMs);
    if (this.#asked.size === 0) {
      this.#nextMs = Number.POSITIVE_INFINITY;
      return;
    }
    const by = this.#topology.self.id;
    let packets = 0;
    for (const [id, asked] of this.#asked) {
      if (nowMs < asked.dueMs || packets >= packetsPerTickMax) continue;
      const peer = this.#topology.peer(id);
      if (peer?.live !== true || asked.tries >= triesMax) {
        this.#asked.delete(id);
        continue;
      }
      packets += 1;
      asked.tries += 1;
      asked.dueMs = nowMs + slackMs * (1 + asked.tries / 4) + this.#links.roundTripMs(peer);
      this.#outbox.sendNow(peer.endpoint, 'packet', { kind: 'log-ask', by, ...atStart });
    }
    this.#nextMs = nowMs + everyMs;
  }

  #choose(nowMs: number): void {
    this.#hasChosen = true;
    const { peers, self } = this.#topology;
    const origin = this.#ownLog.atStart.origin;
    const chosen = new Set<string>();
    if (peers.size > askedMax) {
      for (const id of this.#topology.childrenOf(origin, self.id, self.id, true)) chosen.add(id);
      for (const region of this.#topology.regions()) {
        if (region === self.region) continue;
        for (const id of this.#topology.relays(origin, region)) chosen.add(id);
      }
    }
    for (const { id, live } of peers.values()) {
      if (chosen.size >= askedMax) break;
      if (live) chosen.add(id);
    }
    for (const id of chosen) this.#asked.set(id, { dueMs: nowMs, tries: 0 });
  }
}
