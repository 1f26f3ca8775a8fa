import type { OriginId } from '../crdt/log-entry.ts';
import { countSeqs, hasSeq, headOf, missingRanges, upTo, type SeqRanges } from '../crdt/seq-ranges.ts';
import type { Instant } from '../kernel/instant.ts';
import type { Applied, EntryApplier } from './entry-applier.ts';
import type { Links } from './links.ts';
import { seenOfAll, type Dot, type ReplicatedLog } from './log.ts';
import type { OriginRanges } from './message-parts.ts';
import type { DotsMessage } from './messages.ts';
import type { OriginTable } from './origin-table.ts';
import type { Outbox } from './outbox.ts';
import { CrossingLogs } from './crossing-logs.ts';
import { streamBytesMin } from './sizes.ts';
import { StateTransfer } from './state-transfer.ts';
import type { ReplicationStats } from './stats.ts';
import type {
  StatePageMessage,
  SyncBusyMessage,
  SyncHintMessage,
  SyncPageMessage,
  SyncVectorMessage,
} from './sync-messages.ts';
import { SyncSchedule } from './sync-schedule.ts';
import { newSession, type Pull, type Session } from './sync-session.ts';
import type { Topology } from './topology.ts';
import { VectorDiff } from './vector-diff.ts';

export interface SyncOptions {
  readonly log: ReplicatedLog;
  readonly origins: OriginTable;
  readonly applier: EntryApplier;
  readonly topology: Topology;
  readonly links: Links;
  readonly outbox: Outbox;
  readonly stats: ReplicationStats;
  readonly random: () => number;
  /** About how often a sync is opened when none is planned. Where nothing differs it costs two packets. */
  readonly everyMs: number;
  readonly nowMs: number;
  /** See `ReplicationOptions`. */
  readonly isComplete: () => boolean;
  /** Called after entries of an origin were merged or counted as seen. */
  readonly onApplied: (applied: Pick<Applied, 'row' | 'seenUpTo'>, now: Instant) => void;
  /**
   * Called with entries that came in a small sync. The broadcast has most likely not reached this gateway yet, and its
   * children in the tree wait for them.
   */
  readonly onFewApplied: (
    origin: OriginId,
    writerId: string,
    few: Pick<DotsMessage, 'dots' | 'context'>,
    nowMs: number,
  ) => void;
  /** Called with how far a peer knows the log that this gateway writes. */
  readonly onOwnHead: (head: number) => void;
}

/** The next page of whole state is asked for while no more than this many wait to be joined. */
const backlogMax = 18;
const triesMax = 3;
/** About how often a gateway that has never had everything opens a sync. */
const incompleteEveryMs = 500;
/**
 * Where nearly nothing is here and more entries than this are missing, whole state is cheaper than its history. The value is an estimate.
 */
const newcomerEntries = 5000;
/** How long a hint from another region waits for a neighbour that may be fetching the same. */
const distantHintMs = 500;
/** A stream from another region that delivers neither a page nor the answer to a probe for this long has stopped. */
const stalledMs = 20_000;
const announceEveryMs = 1000;
const openSlackMs = 150;
/** A sync that brings no more entries than this was merely faster than the broadcast. */
const fewEntries = 64;

/**
 * Anti-entropy. Compares what is seen here with what a peer has seen, and fetches the missing entries newest first,
 * page by page at this gateway's pace. One session runs at a time, so that no two peers are asked for the same.
 *
 * Between regions, entries should cross the link once:
 *
 * - A member that fetches a backlog announces that to its region. The others leave those logs to it, and fetch them from it.
 * - A late page may still be queued. So a *probe* is sent, a pull of nothing, whose answer follows the pages in their stream. Only
 *   if that answer comes first were the pages lost, and are asked for again.
 */
export class Sync {
  readonly #options: SyncOptions;
  readonly #vectorDiff: VectorDiff;
  readonly #schedule = new SyncSchedule();
  #session: Session | undefined;
  #nextId: number;
  /** When the next regular sync is due. */
  #periodicMs: number;
  /** When this machine must next be stepped. */
  #nextMs: number;
  #hasCompared = false;
  readonly crossing = new CrossingLogs((id) => this.#options.topology.peer(id)?.live === true);
  /** What the peer of the last sync had seen. An incomplete gateway becomes complete once it has seen all of that. */
  #target: SyncVectorMessage['seen'] | undefined;

  constructor(options: SyncOptions) {
    this.#options = options;
    this.#vectorDiff = new VectorDiff(options.origins, options.applier);
    this.#nextId = Math.floor(options.random() * 0x7fff_ffff);
    this.#periodicMs = options.nowMs + this.#pauseMs();
    this.#nextMs = this.#periodicMs;
  }

  get nextMs(): number {
    return this.#nextMs;
  }

  /** Node id of the peer of the present session. */
  get peerId(): string | undefined {
    return this.#session?.peerId;
  }

  /** Whether a peer has told what it had seen, since the start. */
  get hasCompared(): boolean {
    return this.#hasCompared;
  }

  get isTransferring(): boolean {
    return this.#session?.stage === 'transferring';
  }

  /** Whether the present session fetches entries of this origin or, without one, of any. */
  isFetching(origin?: OriginId): boolean {
    const session = this.#session;
    if (session === undefined || session.stage === 'opening') return false;
    return session.stage === 'transferring' || origin === undefined || session.origins.has(origin);
  }

  /** Whether everything is here that the peer of the last sync had. It is true once for that sync. */
  takeCaughtUp(): boolean {
    const { log } = this.#options;
    if (log.lostDots !== undefined) return false;
    const hasArrived = this.#target?.every(
      ({ origin, seen }) =>
        origin === log.origin || missingRanges(seen, log.originLog(origin)?.seen ?? []).length === 0,
    );
    if (hasArrived === true) this.#target = undefined;
    return hasArrived === true;
  }

  /** Plans a sync with a peer, at that time or sooner. Without a peer: with a random one, mostly of this region. */
  plan(peerId: string | undefined, dueMs: number, root?: string): void {
    const id = peerId ?? this.#randomPeer();
    if (id === undefined) return;
    this.#schedule.add(id, dueMs, root);
    this.#nextMs = Math.min(this.#nextMs, dueMs);
  }

  receiveHint(message: SyncHintMessage, nowMs: number): void {
    const { origins, topology } = this.#options;
    const { by, fetching } = message;
    if (fetching !== undefined) {
      this.#leaveToNeighbour(by, fetching, nowMs);
      // The other neighbours get their hints down the tree.
      if (!topology.childrenOf(`news ${by}`, by, by, false).includes(topology.self.id)) return;
    }
    if (message.digest === origins.digest) return;
    const { region } = topology.self;
    // A neighbour may already be fetching it from the other region. It will send a hint, too.
    const waits = topology.liveIn(region).length > 1 && topology.peer(message.by)?.region !== region;
    this.plan(message.by, nowMs + (waits ? distantHintMs : 0), message.root);
  }

  tick(now: Instant): void {
    const nowMs = now.monoMs;
    if (nowMs < this.#nextMs) return;
    const session = this.#session;
    if (session?.transfer?.backlog) this.#joinSlice(session, session.transfer, now);
    else if (session !== undefined) this.#repeatRequests(session, now);
    if (nowMs >= this.#periodicMs) {
      this.#periodicMs = nowMs + this.#pauseMs();
      this.crossing.forgetExpired(nowMs);
      if (this.#schedule.size === 0 && (this.#session === undefined || this.#options.isComplete()))
        this.plan(undefined, nowMs);
    }
    if (this.#session === undefined) this.#startDue(nowMs);
    this.#updateNextMs();
  }

  /** The peer has seen exactly the same. */
  equal(id: number, nowMs: number): void {
    const session = this.#session;
    if (session?.id !== id || session.stage !== 'opening') return;
    this.#compared([]);
    this.#end(nowMs);
  }

  /** The peer serves others. */
  busy({ id, retryMs }: SyncBusyMessage, nowMs: number): void {
    const session = this.#session;
    if (session === undefined) return;
    const retryAtMs = nowMs + retryMs * (0.5 + this.#options.random());
    const pull = session.pulls.get(id);
    if (pull !== undefined) pull.dueMs = retryAtMs;
    else if (session.id === id && session.stage === 'opening') {
      this.#session = undefined;
      // A gateway that waits for its first sync takes any peer.
      const { topology, random, isComplete } = this.#options;
      const peerId = this.#hasCompared && isComplete() ? session.peerId : topology.randomPeer(random);
      this.plan(peerId, retryAtMs, session.root);
    } else if (session.stage === 'transferring') session.dueMs = retryAtMs;
    this.#updateNextMs();
  }

  /** The peer has seen something else: decides what to fetch. */
  receiveVector(message: SyncVectorMessage, now: Instant): void {
    const session = this.#session;
    if (session === undefined || session.id !== message.id || session.stage !== 'opening') return;
    this.#compared(message.seen);
    const { log, origins } = this.#options;
    const isRepair = log.lostDots !== undefined;
    const hasDot = ({ origin, seq }: Dot): boolean =>
      message.seen.some((its) => its.origin === origin && hasSeq(its.seen, seq));
    // This peer would give older rows. The next sync tries another one.
    if (log.lostDots?.every(hasDot) === false) return this.#fail(session, now.monoMs);
    const missing: OriginRanges[] = [];
    let seenHere = 0;
    for (const { origin, nodeId, seen } of message.seen) {
      log.introduce(origin, nodeId);
      const row = origins.row(origin);
      const here = origins.seen(row);
      const head = headOf(seen);
      origins.learnHead(row, head);
      if (missingRanges(here, seen).length > 0) session.peerLacks = true;
      if (origin === log.origin) {
        this.#options.onOwnHead(head);
        continue;
      }
      seenHere += countSeqs(here);
      const ranges = this.#vectorDiff.missingLocally({ origin, ranges: seen });
      if (ranges.length > 0) missing.push({ origin, ranges });
    }
    session.peerLacks ||= this.#vectorDiff.hasOriginsUnknownTo(message);
    const isNewcomer =
      !this.#options.isComplete() && countItems(missing) > Math.max(newcomerEntries, 4 * seenHere);
    this.#fetch(
      session,
      message,
      missing,
      isRepair || isNewcomer || this.#hasMissedCollected(missing, message),
      now.monoMs,
    );
    this.#updateNextMs();
  }

  #fetch(
    session: Session,
    vector: SyncVectorMessage,
    missing: readonly OriginRanges[],
    needsWholeState: boolean,
    nowMs: number,
  ): void {
    const { log, stats } = this.#options;
    const isFar = this.#isFar(session);
    const own = missing.filter(({ origin }) => !isFar || !this.crossing.isFetched(origin, nowMs));
    if (own.length < missing.length) {
      // The neighbour may fail.
      this.plan(session.peerId, nowMs + announceEveryMs, session.root);
      if (needsWholeState) return this.#finish(session, nowMs);
    }
    session.stage = needsWholeState ? 'transferring' : 'pulling';
    session.queue = own.filter(
      ({ origin }) => needsWholeState || !isFar || !this.crossing.isPushed(origin, nowMs),
    );
    for (const { origin } of session.queue) session.origins.add(origin);
    if (!needsWholeState) return this.#pullMore(session, nowMs);
    session.transfer = new StateTransfer(log, this.#vectorDiff.seenByPeer(vector, session.opening));
    stats.transfers += 1;
    return this.#requestStatePage(session, nowMs);
  }

  /** Entries that were asked for. */
  receivePage(message: SyncPageMessage, now: Instant): void {
    const session = this.#session;
    const pull = session?.pulls.get(message.id);
    if (session?.probe?.id === message.id) {
      session.probe.isAnswered = true;
      this.#postpone(session, now.monoMs);
      this.#updateNextMs();
    }
    if (session === undefined || pull === undefined) return;
    session.probe = undefined;
    session.pulls.delete(message.id);
    session.pace.learn(message);
    // The other pulls have only waited behind this one.
    const dueMs = now.monoMs + this.#answerTimeoutMs(session.peerId);
    for (const other of session.pulls.values()) other.dueMs = Math.max(other.dueMs, dueMs);
    const { log, applier, origins, stats } = this.#options;
    const isFew = message.whole && session.fetched === 0 && countItems(pull.items) <= fewEntries;
    let fresh = 0;
    for (const { origin, nodeId, superseded, dots } of message.groups) {
      if (origin === log.origin) continue;
      log.introduce(origin, nodeId);
      const applied = applier.apply(origin, dots, message.context, now);
      fresh += applied.fresh.length;
      if (applied.fresh.length > 0 && isFew) {
        const few = { dots: applied.fresh.toReversed(), context: message.context };
        this.#options.onFewApplied(origin, nodeId, few, now.monoMs);
      }
      const unseen = missingRanges(superseded, origins.seen(applied.row));
      if (unseen.length > 0) {
        fresh += countSeqs(unseen);
        applier.addSuperseded(origin, unseen, message.context, now);
      }
      this.#options.onApplied(applied, now);
    }
    for (const applied of applier.resolveSuperseded(now)) this.#options.onApplied(applied, now);
    session.fetched += fresh;
    stats.syncDots += fresh;
    if (!message.whole && fresh > 0) {
      session.queue = [...this.#vectorDiff.stillMissing(pull.items), ...session.queue];
    }
    this.#announce(session, now.monoMs);
    this.#pullMore(session, now.monoMs);
    this.#updateNextMs();
  }

  /** A page of whole state; returns false when this session did not ask for it. */
  receiveStatePage(message: StatePageMessage, now: Instant): boolean {
    const session = this.#session;
    const transfer = session?.transfer;
    if (session === undefined || transfer === undefined || message.id !== session.id) return false;
    if (!transfer.take(message)) return true;
    session.probe = undefined;
    this.#announce(session, now.monoMs);
    this.#options.stats.transferRows += message.rows.length;
    this.#joinSlice(session, transfer, now);
    this.#updateNextMs();
    return true;
  }

  /** Whether the peer may have collected a tombstone of one of these entries. */
  #hasMissedCollected(missing: readonly OriginRanges[], { marks = [] }: SyncVectorMessage): boolean {
    const seqs = new Map(marks.map(({ origin, seq }) => [origin, seq]));
    return missing.some(({ origin, ranges }) => upTo(ranges, seqs.get(origin) ?? 0).length > 0);
  }

  #compared(seen: SyncVectorMessage['seen']): void {
    this.#hasCompared = true;
    if (!this.#options.isComplete()) this.#target = seen;
  }

  #pauseMs(): number {
    const { everyMs, isComplete, random } = this.#options;
    return (isComplete() ? everyMs : incompleteEveryMs) * (0.5 + random());
  }

  #joinSlice(session: Session, transfer: StateTransfer, now: Instant): void {
    transfer.joinSlice(now);
    if (!transfer.hasAll) {
      if (transfer.tries === 0 && transfer.backlog <= backlogMax) this.#requestStatePage(session, now.monoMs);
    } else if (transfer.backlog === 0) {
      if (transfer.isOvertaken) return this.#fail(session, now.monoMs);
      for (const origin of transfer.finish(now)) {
        const row = this.#options.origins.row(origin);
        const seenUpTo = this.#options.origins.refresh(row);
        session.fetched += 1;
        this.#options.onApplied({ row, seenUpTo }, now);
      }
      this.#options.log.repaired?.();
      this.#finish(session, now.monoMs);
    }
  }

  /** Asks for more of the queue, or finishes the session when everything has come. */
  #pullMore(session: Session, nowMs: number): void {
    const pulls = session.pace.pulls(this.#roundTripMs(session.peerId));
    while (session.pulls.size < pulls && session.queue.length > 0) {
      const { items, left } = this.#vectorDiff.nextPull(session.queue, session.pace.seqs);
      session.queue = [...left];
      const id = this.#newId();
      const pull = { items, dueMs: nowMs, tries: 0 };
      session.pulls.set(id, pull);
      this.#sendPull(session, id, pull, nowMs);
    }
    if (session.stage === 'pulling' && session.pulls.size === 0) this.#finish(session, nowMs);
  }

  #sendPull(session: Session, id: number, pull: Pull, nowMs: number): void {
    const peer = this.#options.topology.peer(session.peerId);
    pull.tries += 1;
    pull.dueMs = nowMs + this.#answerTimeoutMs(session.peerId);
    if (peer === undefined || pull.items.length === 0) {
      session.pulls.delete(id);
      return;
    }
    const by = this.#options.topology.self.id;
    const message = { kind: 'sync-pull', id, by, items: pull.items } as const;
    this.#options.outbox.sendNow(peer.endpoint, 'stream', message);
  }

  #requestStatePage(session: Session, nowMs: number): void {
    const { topology, outbox } = this.#options;
    const peer = topology.peer(session.peerId);
    const { id, transfer } = session;
    session.dueMs = nowMs + this.#answerTimeoutMs(session.peerId);
    if (peer === undefined || transfer === undefined) return;
    transfer.tries += 1;
    const message = { kind: 'state-pull', id, by: topology.self.id, from: transfer.next } as const;
    outbox.sendNow(peer.endpoint, 'stream', message);
  }

  #answerTimeoutMs(peerId: string): number {
    return 600 + 3 * this.#roundTripMs(peerId);
  }

  #roundTripMs(peerId: string): number {
    const peer = this.#options.topology.peer(peerId);
    return peer === undefined ? 100 : this.#options.links.roundTripMs(peer);
  }

  /** Repeats requests that were not answered in time. The session fails after `triesMax` tries. */
  #repeatRequests(session: Session, now: Instant): void {
    const nowMs = now.monoMs;
    const isGone = this.#options.topology.peer(session.peerId)?.live !== true;
    if (isGone || (session.stage === 'opening' && nowMs >= session.dueMs && session.tries >= triesMax)) {
      this.#fail(session, nowMs);
      return;
    }
    if (session.stage === 'opening' && nowMs >= session.dueMs) this.#sendOpen(session, nowMs);
    else if (this.#awaitsProbe(session, nowMs)) return;
    if (session.stage === 'transferring' && nowMs >= session.dueMs) {
      if ((session.transfer?.tries ?? 0) >= triesMax) this.#fail(session, nowMs);
      else this.#requestStatePage(session, nowMs);
      return;
    }
    for (const [id, pull] of session.pulls) {
      if (nowMs < pull.dueMs) continue;
      if (pull.tries >= triesMax) {
        this.#fail(session, nowMs);
        return;
      }
      this.#sendPull(session, id, pull, nowMs);
    }
    if (session.stage === 'pulling') this.#pullMore(session, nowMs);
  }

  /** Whether pages from another region are late, and may still be queued. Sends the probe for them. */
  #awaitsProbe(session: Session, nowMs: number): boolean {
    const { topology, outbox } = this.#options;
    const peer = topology.peer(session.peerId);
    const requests = session.stage === 'transferring' ? [session] : [...session.pulls.values()];
    if (peer === undefined || !this.#isFar(session) || requests.every(({ dueMs }) => nowMs < dueMs))
      return false;
    const { id, sinceMs, isAnswered } = (session.probe ??= {
      id: this.#newId(),
      sinceMs: nowMs,
      isAnswered: false,
    });
    if (isAnswered) session.probe = undefined;
    else if (nowMs - sinceMs > stalledMs) this.#fail(session, nowMs);
    else {
      outbox.sendNow(peer.endpoint, 'stream', { kind: 'sync-pull', id, by: topology.self.id, items: [] });
      if (session.announcedMs !== undefined) this.#announce(session, nowMs);
      this.#postpone(session, nowMs + this.#answerTimeoutMs(peer.id));
    }
    return !isAnswered;
  }

  /** Sets when the session's open requests are due. */
  #postpone(session: Session, dueMs: number): void {
    for (const request of [session, ...session.pulls.values()]) request.dueMs = dueMs;
  }

  #isFar({ peerId }: Session): boolean {
    return this.#options.topology.farRegionOf(peerId) !== undefined;
  }

  /** Tells the neighbours which logs this session brings into the region, once it has turned out to be large. */
  #announce(session: Session, nowMs: number): void {
    const { topology, outbox, origins } = this.#options;
    const isLarge = session.stage === 'transferring' || session.pace.bytes > streamBytesMin;
    if (!isLarge || !this.#isFar(session) || nowMs < (session.announcedMs ?? -Infinity) + announceEveryMs)
      return;
    session.announcedMs = nowMs;
    const { id: by, region } = topology.self;
    const open = [...session.queue, ...[...session.pulls.values()].flatMap(({ items }) => items)];
    const fetching = [...new Set(open.map(({ origin }) => origin))];
    for (const peer of topology.liveIn(region).flatMap((id) => topology.peer(id) ?? []))
      outbox.sendNow(peer.endpoint, 'packet', {
        kind: 'sync-hint',
        by,
        digest: origins.digest,
        root: by,
        fetching,
      });
  }

  /** If two neighbours announce at once, the one with the lower id goes on. */
  #leaveToNeighbour(id: string, logs: readonly OriginId[], nowMs: number): void {
    const { topology } = this.#options;
    const session = this.#session;
    const isRival =
      session !== undefined && this.#isFar(session) && logs.some((origin) => session.origins.has(origin));
    if (isRival && session.announcedMs !== undefined && topology.self.id < id) return;
    for (const origin of logs) this.crossing.fetched(origin, id, nowMs);
    if (!isRival) return;
    this.plan(session.peerId, nowMs + announceEveryMs, session.root);
    this.#finish(session, nowMs);
  }

  #startDue(nowMs: number): void {
    const planned = this.#schedule.takeDue(nowMs);
    if (planned === undefined) return;
    const { peerId, root } = planned;
    if (this.#options.topology.peer(peerId)?.live !== true) return;
    const { log, origins } = this.#options;
    const opening = {
      // For a repair the peer has to tell all that it has seen.
      digests: origins.packDigests().map((byte) => (log.lostDots === undefined ? byte : 0)),
      seen: seenOfAll(log),
    };
    const session = newSession(this.#newId(), peerId, root, opening, nowMs);
    this.#session = session;
    this.#options.stats.syncs += 1;
    this.#sendOpen(session, nowMs);
  }

  /** Sends a packet, since mostly nothing differs and a stream would be opened in vain. */
  #sendOpen(session: Session, nowMs: number): void {
    const { topology, outbox, links } = this.#options;
    const peer = topology.peer(session.peerId);
    if (peer === undefined) return;
    session.tries += 1;
    session.dueMs = nowMs + openSlackMs + 1.5 * links.roundTripMs(peer);
    const { id } = session;
    const { digests } = session.opening;
    outbox.sendNow(peer.endpoint, 'packet', { kind: 'sync-open', id, by: topology.self.id, digests });
  }

  #finish(session: Session, nowMs: number): void {
    const { topology, outbox, origins } = this.#options;
    const { self } = topology;
    const peer = topology.peer(session.peerId);
    if (peer !== undefined) outbox.sendNow(peer.endpoint, 'packet', { kind: 'sync-done', by: self.id });
    const hint = { kind: 'sync-hint', by: self.id, digest: origins.digest } as const;
    if (session.peerLacks && peer !== undefined) {
      outbox.sendNow(peer.endpoint, 'packet', { ...hint, root: self.id });
    }
    if (session.fetched > 0) {
      // Hints go down a tree whose root brought the news into the region, so that its members fetch it from each other.
      const inRegion = session.root !== undefined && topology.liveIn(self.region).includes(session.root);
      const root = inRegion ? session.root : self.id;
      for (const id of topology.childrenOf(`news ${root}`, root, self.id, false)) {
        const child = topology.peer(id);
        if (child !== undefined && id !== session.peerId) {
          outbox.sendNow(child.endpoint, 'packet', { ...hint, root });
        }
      }
    }
    this.#end(nowMs);
  }

  /** Ends the session, and soon tries another peer. */
  #fail(session: Session, nowMs: number): void {
    const { topology, outbox, stats, random } = this.#options;
    stats.syncsFailed += 1;
    const peer = topology.peer(session.peerId);
    const done = { kind: 'sync-done', by: topology.self.id } as const;
    if (peer !== undefined) outbox.sendNow(peer.endpoint, 'packet', done);
    this.#end(nowMs);
    this.plan(undefined, nowMs + 300 * (0.5 + random()));
  }

  #end(nowMs: number): void {
    this.#session = undefined;
    this.#startDue(nowMs);
    this.#updateNextMs();
  }

  #updateNextMs(): void {
    let next = this.#periodicMs;
    const session = this.#session;
    if (session === undefined) next = Math.min(next, this.#schedule.nextMs);
    else if (session.transfer?.backlog) next = session.transfer.nextSliceMs;
    else {
      if (session.stage !== 'pulling') next = Math.min(next, session.dueMs);
      for (const { dueMs } of session.pulls.values()) next = Math.min(next, dueMs);
    }
    this.#nextMs = next;
  }

  /** Mostly a member of this region; at times one of another, so that regions are compared as well. */
  #randomPeer(): string | undefined {
    const { topology, random } = this.#options;
    const { region } = topology.self;
    const others = [...topology.regions()].filter((name) => name !== region);
    const isNear = topology.liveIn(region).length >= 2 && (others.length === 0 || random() >= 0.2);
    const chosen = isNear ? region : (others[Math.floor(random() * others.length)] ?? '');
    return topology.randomMember(chosen, random);
  }

  #newId(): number {
    this.#nextId = (this.#nextId + 1) % 0xffff_ffff;
    return this.#nextId;
  }
}

/** Seqs of all origins together. */
function countItems(items: readonly { readonly ranges: SeqRanges }[]): number {
  return items.reduce((sum, { ranges }) => sum + countSeqs(ranges), 0);
}
