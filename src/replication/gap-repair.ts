import { wantFields } from '../kernel/last-release.ts';
import type { OriginId } from '../crdt/log-entry.ts';
import { contiguousHead, countSeqs, headOf, missingRanges, type SeqRanges } from '../crdt/seq-ranges.ts';
import type { Instant } from '../kernel/instant.ts';
import { TimerQueue } from '../kernel/timer-queue.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import { includesCollected } from './collected.ts';
import type { EntryApplier } from './entry-applier.ts';
import type { ReplicatedLog } from './log.ts';
import { bodyOf, isOverwritten, type EntryBody, type OriginRanges } from './message-parts.ts';
import type { WantMessage } from './messages.ts';
import type { OriginTable } from './origin-table.ts';
import type { Outbox } from './outbox.ts';
import { chunked, streamBytesMin } from './sizes.ts';
import type { Links } from './links.ts';
import type { TreeBroadcast } from './tree-broadcast.ts';
import type { MissingEntries, ReplicationStats } from './stats.ts';
import { contextOf } from './superseded.ts';
import type { Topology } from './topology.ts';

/** Entries of one origin that are missing here: between seqs that were seen, or up to a head that was heard of. */
interface Gap {
  readonly row: number;
  readonly sinceMs: number;
  dueMs: number;
  attempts: number;
  /** What the last attempt asked for, and how many answers in a row brought only a part of what was asked. */
  asked: SeqRanges;
  partialAnswers: number;
  /** The peer that sent an entry from behind the gap. It most likely has the missing ones. */
  source: Endpoint | undefined;
  /** Whether a request has waited for these entries. */
  isAwaited?: boolean;
}

/** How long a missing entry may merely be late, because packets overtook each other. */
const reorderMs = 10;
/** How long entries that a request waits for may take down the tree, after the message that named them. */
const awaitedMs = 25;
/** How long entries up to a head that was heard of may still come down the tree, retransmissions included. */
const broadcastMs = 150;
/** How much longer members wait than their region's root: it asks over the WAN once for all of them. */
const waitForRootMs = 250;
const waitMsMax = 5000;
/** After this many attempts nobody seems to have the entries, and they are asked for seldom. */
const frequentAttempts = 20;
/** More missing seqs than this are fetched by a sync. */
const wantSeqsMax = 256;
/** The same limit while bridges fetch what was missed during a partition. */
const wantSeqsMaxAfterPartition = 16;
/** This many missing seqs are asked for even during a sync, while entries wait for a grant. */
const shortLogSeqsMax = 16;
/** After this many partial answers the entries are taken to be large, and are fetched by a sync, too. */
const partialAnswersMax = 3;
/** How long another member of the region has to fetch many missing entries from afar, before this one does. */
const neighbourFetchMs = 700;
const gapsPerTickMax = 64;
const rangesPerWantMax = 64;
const answerBytesMax = 64 * 1024;
const answerEntriesMax = 1024;

export interface GapRepairOptions {
  readonly log: ReplicatedLog;
  readonly origins: OriginTable;
  readonly applier: EntryApplier;
  readonly topology: Topology;
  readonly links: Links;
  readonly outbox: Outbox;
  readonly broadcast: TreeBroadcast;
  readonly stats: ReplicationStats;
  readonly random: () => number;
  /** Too much is missing to ask for it gap by gap: plans a sync, with this peer if one is named. */
  readonly requestSync: (peerId: string | undefined, atMs: number) => void;
  /** Whether a sync is already fetching entries of this origin. */
  readonly isSyncing: (origin: OriginId) => boolean;
}

/** Asks for missing log entries as soon as a gap shows: first the peer that most likely has them, then others. */
export class GapRepair {
  readonly #options: GapRepairOptions;
  /** By row in `OriginTable`. */
  readonly #gaps = new Map<number, Gap>();
  readonly #due = new TimerQueue<number>();
  #bridgesFetchUntilMs = Number.NEGATIVE_INFINITY;

  constructor(options: GapRepairOptions) {
    this.#options = options;
  }

  get nextMs(): number {
    this.#due.dropStale((row, atMs) => (this.#gaps.get(row)?.dueMs ?? Number.POSITIVE_INFINITY) > atMs);
    return this.#due.nextMs;
  }

  /** What is missing of each origin, entries that wait to be merged included. */
  missingEntries(nowMs: number): readonly MissingEntries[] {
    return [...this.#gaps.values()].map(({ row, sinceMs }) => {
      const unseen = this.#unseen(row);
      const origin = this.#options.origins.originAt(row);
      return { origin, head: headOf(unseen), missing: countSeqs(unseen), forMs: nowMs - sinceMs };
    });
  }

  /** Asks for what superseded entries wait for, unless it comes by itself in a moment. */
  checkContext(context: readonly OriginRanges[], nowMs: number): void {
    const { origins } = this.#options;
    for (const { origin } of context) {
      const row = origins.find(origin);
      if (row !== undefined) this.check(row, contiguousHead(origins.seen(row)), undefined, nowMs);
    }
  }

  /**
   * Opens, keeps or closes the gap of an origin, after its known head or what was seen of it changed.
   * `seenUpTo`: the seq up to which nothing is missing. `source`: the peer that sent an entry from behind the gap.
   */
  check(row: number, seenUpTo: number, source: Endpoint | undefined, nowMs: number): void {
    const { origins, log } = this.#options;
    const gap = this.#gaps.get(row);
    if (seenUpTo >= (origins.heads[row] as number)) {
      if (gap !== undefined) this.#gaps.delete(row);
      return;
    }
    if (origins.originAt(row) === log.origin) return;
    if (gap === undefined) {
      const waitMs = source === undefined ? broadcastMs + this.#waitForRootMs(row) : reorderMs;
      this.#arm(
        { row, sinceMs: nowMs, dueMs: 0, attempts: 0, asked: [], partialAnswers: 0, source },
        nowMs + waitMs,
      );
      return;
    }
    if (source === undefined) return;
    gap.source = source;
    if (gap.attempts === 0 && gap.dueMs > nowMs + reorderMs) this.#arm(gap, nowMs + reorderMs);
  }

  /** A request waits for the known head of an origin, which `source` has: asks there soon, whatever was tried before. */
  hurry(row: number, source: Endpoint, nowMs: number): void {
    this.check(row, contiguousHead(this.#options.origins.seen(row)), undefined, nowMs);
    const gap = this.#gaps.get(row);
    // Many missing entries are left to the sync that fetches them.
    if (gap === undefined || countSeqs(gap.asked) > wantSeqsMax) return;
    gap.source = source;
    gap.isAwaited = true;
    gap.attempts = 0;
    if (gap.dueMs > nowMs + awaitedMs) this.#arm(gap, nowMs + awaitedMs);
  }

  /** Regions can reach each other again: for a moment, their bridges fetch what is missing, and others wait. */
  leaveToBridges(nowMs: number): void {
    this.#bridgesFetchUntilMs = nowMs + 2 * neighbourFetchMs;
  }

  /** Asks again soon for everything: zones changed, or a member came back that may have it. */
  retrySoon(nowMs: number): void {
    for (const gap of this.#gaps.values()) {
      gap.attempts = 0;
      if (gap.dueMs > nowMs + reorderMs) this.#arm(gap, nowMs + reorderMs);
    }
  }

  tick(now: Instant): void {
    const nowMs = now.monoMs;
    for (let asked = 0; asked < gapsPerTickMax;) {
      const row = this.#due.popDue(nowMs);
      if (row === undefined) return;
      const gap = this.#gaps.get(row);
      if (gap === undefined || gap.dueMs > nowMs) continue;
      asked += 1;
      this.#ask(gap, now);
    }
  }

  /** Sends the entries that a peer asks for, as far as they are here. */
  answer(message: WantMessage, from: Endpoint, nowMs: number): void {
    const { log, outbox, broadcast, stats, topology, origins } = this.#options;
    const existing = log.originLog(message.origin);
    if (existing === undefined) return;
    const by = topology.self.id;
    const offerSync = (): void =>
      outbox.sendNow(from, 'packet', { kind: 'sync-hint', by, digest: origins.digest, root: by });
    // The peer needs whole state, which a sync brings.
    if (includesCollected(existing, message.ranges)) return offerSync();
    const entries: EntryBody[] = [];
    let room = answerBytesMax;
    const add = (range: SeqRanges[number]): void => {
      if (entries.length >= answerEntriesMax || room <= 0) return;
      for (const entry of log.read(message.origin, range, answerEntriesMax - entries.length, room)) {
        entries.push(bodyOf(entry));
        for (const record of entry.records) room -= record.key.length + (record.value?.length ?? 0);
      }
    };
    // Read newest first, so that the newest fit; sent oldest first.
    for (const range of message.ranges.toReversed()) add(range);
    // Overwritten entries count only with the later ones. If the peer had to ask for those, they could be overwritten by then too.
    const later = { from: headOf(message.ranges) + 1, to: headOf(existing.seen) };
    if (later.from <= later.to && entries.some(isOverwritten)) add(later);
    // A `want` message would be repeated before a large response has crossed a narrow link. A sync waits for its pages.
    if (answerBytesMax - room > streamBytesMin && topology.farRegionOf(message.by) !== undefined)
      return offerSync();
    entries.sort((a, b) => a.seq - b.seq);
    const [first, last] = [entries[0], entries.at(-1)];
    if (first === undefined || last === undefined) return;
    stats.wantsAnswered += 1;
    for (const { dots, bytes, channel } of chunked(entries)) {
      const { origin } = message;
      const context = contextOf(log, origin, dots);
      const reply = {
        ...({ kind: 'dots', tag: 0, lead: false, origin } as const),
        nodeId: existing.nodeId,
        dots,
        context,
      };
      const bulk = channel === 'stream';
      const way = message.isAwaited === true ? 'stream' : channel;
      outbox.send('repair', { kind: 'send', to: from, channel: way, bulk, message: reply }, bytes, nowMs);
    }
    broadcast.sentInRepair(message.by, message.origin, first.seq, last.seq, nowMs);
  }

  #ask(gap: Gap, now: Instant): void {
    const nowMs = now.monoMs;
    const { origins, applier, outbox, topology, stats, isSyncing, requestSync, random } = this.#options;
    const origin = origins.originAt(gap.row);
    // Whole state has the grants after the keys. Entries that wait for a grant may get it sooner from a short log.
    const mayBringGrant = applier.deferredEntries > 0 && countSeqs(this.#missing(gap.row)) <= shortLogSeqsMax;
    if (isSyncing(origin) && !mayBringGrant) {
      this.#arm(gap, nowMs + 500);
      return;
    }
    const missing = this.#missing(gap.row);
    if (missing.length === 0) {
      // All that was not seen has come, and waits to be merged.
      if (this.#unseen(gap.row).length === 0) this.#gaps.delete(gap.row);
      else this.#arm(gap, nowMs + waitMsMax);
      return;
    }
    const { to, rttMs, id } = this.#nextPeer(gap, origin);
    const backoff = 1.6 ** Math.min(gap.attempts, 20);
    // The writer may have lost its disk, and the entries with it. They stay missing, so they are asked for all the
    // same.
    const capMs = gap.attempts < frequentAttempts ? waitMsMax : 12 * waitMsMax;
    const waitMs = Math.min(capMs, (rttMs * 1.2 + 40) * backoff * (0.9 + 0.2 * random()));
    gap.attempts += 1;
    const seqsMax = nowMs < this.#bridgesFetchUntilMs ? wantSeqsMaxAfterPartition : wantSeqsMax;
    const arrived = countSeqs(missingRanges(gap.asked, missing));
    if (arrived > 0) gap.partialAnswers = arrived < countSeqs(gap.asked) ? gap.partialAnswers + 1 : 0;
    gap.asked = missing;
    if (countSeqs(missing) > seqsMax || (arrived > 0 && gap.partialAnswers >= partialAnswersMax)) {
      const waits = this.#isLeftToNeighbours(gap, origin, nowMs);
      const peerId = waits ? topology.randomMember(topology.self.region, random) : id;
      requestSync(peerId, nowMs + (waits ? neighbourFetchMs : 0));
      this.#arm(gap, nowMs + Math.max(2 * neighbourFetchMs, waitMs));
      return;
    }
    this.#arm(gap, nowMs + waitMs);
    if (to === undefined) return;
    stats.wantsSent += 1;
    // The first attempt asks the gateway whose message has just come over the stream. Later ones try packets.
    const isAwaited = gap.isAwaited === true && gap.attempts === 1;
    outbox.sendNow(to, isAwaited ? 'stream' : 'packet', {
      kind: 'want',
      ...(isAwaited && { isAwaited }),
      by: topology.self.id,
      origin,
      // The newest, where there are very many.
      ranges: missing.slice(-rangesPerWantMax),
      ...wantFields,
    });
  }

  /**
   * The peer to ask next. First the one that showed the gap. Then, for a region's root, in turn the writer, a random
   * peer and a neighbour; for others the parent in the tree, then mostly neighbours.
   */
  #nextPeer(gap: Gap, origin: OriginId): { to: Endpoint | undefined; rttMs: number; id: string | undefined } {
    const { topology, log, links, random } = this.#options;
    const writerId = log.originLog(origin)?.nodeId ?? topology.writerOf(origin)?.id ?? '';
    const writer = topology.peer(writerId)?.live === true ? writerId : undefined;
    const neighbour = topology.randomMember(topology.self.region, random);
    if (gap.source !== undefined && gap.attempts === 0) return { to: gap.source, rttMs: 100, id: undefined };
    const attempt = gap.attempts - (gap.source === undefined ? 0 : 1);
    let id: string | undefined;
    if (topology.isRoot(origin, writerId)) {
      id = attempt % 3 === 0 ? writer : attempt % 3 === 1 ? topology.randomPeer(random) : neighbour;
    } else if (attempt === 0) id = topology.parent(origin, writerId);
    else if (attempt % 5 === 3) id = writer;
    else id = attempt % 5 === 0 ? topology.randomPeer(random) : neighbour;
    id ??= topology.randomPeer(random);
    const peer = id === undefined ? undefined : topology.peer(id);
    if (peer === undefined) return { to: undefined, rttMs: 100, id: undefined };
    return { to: peer.endpoint, rttMs: links.roundTripMs(peer), id };
  }

  /** Whether another member of the region fetches the entries first, so that they cross the WAN once. */
  #isLeftToNeighbours(gap: Gap, origin: OriginId, nowMs: number): boolean {
    const { topology, log } = this.#options;
    if (gap.attempts > 2 || topology.liveIn(topology.self.region).length < 2) return false;
    if (nowMs < this.#bridgesFetchUntilMs) return true;
    return !topology.isRoot(origin, log.originLog(origin)?.nodeId ?? '');
  }

  #waitForRootMs(row: number): number {
    const { topology, origins, log } = this.#options;
    const origin = origins.originAt(row);
    const writerId = log.originLog(origin)?.nodeId ?? '';
    return topology.isRoot(origin, writerId) ? 0 : waitForRootMs;
  }

  /** Seqs up to the known head that were not seen here. */
  #unseen(row: number): SeqRanges {
    const { origins } = this.#options;
    const seen = origins.seen(row);
    return missingRanges([{ from: contiguousHead(seen) + 1, to: origins.heads[row] as number }], seen);
  }

  /** The unseen seqs without those whose entries have come and wait to be merged. */
  #missing(row: number): SeqRanges {
    const { origins, applier } = this.#options;
    return missingRanges(this.#unseen(row), applier.waitingSeqs(origins.originAt(row)));
  }

  #arm(gap: Gap, dueMs: number): void {
    gap.dueMs = dueMs;
    this.#gaps.set(gap.row, gap);
    this.#due.push(dueMs, gap.row);
  }
}
