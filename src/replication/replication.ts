import type { LogEntry, OriginId } from '../crdt/log-entry.ts';
import { contiguousHead, type SeqRange } from '../crdt/seq-ranges.ts';
import type { Instant } from '../kernel/instant.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import { Acks } from './acks.ts';
import { Audit } from './audit.ts';
import { EntryApplier, type Applied } from './entry-applier.ts';
import { Flows } from './flows.ts';
import { GapRepair } from './gap-repair.ts';
import { Heads } from './heads.ts';
import { Heartbeats } from './heartbeats.ts';
import { Links } from './links.ts';
import { LogReports } from './log-reports.ts';
import type { ReplicatedLog } from './log.ts';
import type { EntryBody } from './message-parts.ts';
import type { DotsMessage, HeadsMessage, ReplicationMessage } from './messages.ts';
import { defaultTiming, type ReplicationOptions } from './options.ts';
import { OriginTable } from './origin-table.ts';
import { Outbox, type ReplicationEffect } from './outbox.ts';
import { OwnHeadQuery } from './own-head-query.ts';
import { OwnLog } from './own-log.ts';
import { gatherMs, PartitionRecovery } from './partition-recovery.ts';
import { RegionFreshness } from './region-freshness.ts';
import { claimBytes, headBytes, headsHeaderBytes, packetBytes } from './sizes.ts';
import { secondUs, Stability } from './stability.ts';
import { newStats, type ReplicationStatus } from './stats.ts';
import { contextOf } from './superseded.ts';
import { SyncServer } from './sync-server.ts';
import { Sync } from './sync.ts';
import { Topology, type Peer } from './topology.ts';
import { TreeBroadcast } from './tree-broadcast.ts';
import { assertRule } from './rules.ts';

/** Room for heads in a heartbeat of a hub, beside its claims. */
const hubHeadsBytes = headsHeaderBytes + 3 * headBytes;
/** A member tells its hub its own head only. */
const memberHeadsBytes = headsHeaderBytes + headBytes;

/** Tombstones wait so long for a member that has left: by then syncs have spread its last entries. If it returns, it fetches whole state. */
const afterLeavingMs = 120_000;

const readsRows: ReadonlySet<string> = new Set([
  'want',
  'sync-pull',
  'state-pull',
  'audit-ask',
  'audit-rows',
]);

/** How often a lasting difference to a peer's claims causes a sync, at most. */
const syncOnDifferenceMs = 10_000;

/**
 * Replicates the log of every gateway to every other: a machine without I/O. Messages and the time go in, effects come
 * out. It changes state through the log only, inside the caller's transaction, and its effects may be carried out once
 * that transaction is on disk. Its parts:
 * - `Topology` decides who forwards whose entries to whom, `TreeBroadcast` forwards them and repeats what was lost;
 * - `EntryApplier` merges what comes in;
 * - `GapRepair` asks for single missing entries, `Sync` compares all that was seen with a peer and fetches the rest;
 * - `Heads` tells how far logs have grown, and proves how fresh this replica is;
 * - `Audit` compares the state itself.
 *
 * Its numbered rules are in rules.ts.
 */
export class Replication {
  readonly #log: ReplicatedLog;
  #ownOrigin: OriginId;
  readonly #stats = newStats();
  readonly #topology: Topology;
  readonly #origins: OriginTable;
  readonly #links = new Links();
  readonly #outbox: Outbox;
  readonly #acks: Acks;
  readonly #applier: EntryApplier;
  readonly #regionFreshness: RegionFreshness;
  readonly #stability: Stability;
  readonly #heads: Heads;
  readonly #heartbeats: Heartbeats;
  readonly #broadcast: TreeBroadcast;
  readonly #gapRepair: GapRepair;
  readonly #sync: Sync;
  readonly #syncServer: SyncServer;
  readonly #audit: Audit;
  readonly #partitionRecovery: PartitionRecovery;
  readonly #ownLog: OwnLog;
  readonly #ownHeadQuery: OwnHeadQuery;
  readonly #logReports: LogReports;
  /** By node id: since when it is known that a member has left, while it still holds tombstones back. */
  readonly #leftMs = new Map<string, number>();
  /** The first sync after the start is planned. */
  #hasPlannedSync = false;
  #syncedOnDifferenceMs = Number.NEGATIVE_INFINITY;

  constructor(options: ReplicationOptions) {
    const { log, self, random, nowMs, isComplete = () => true } = options;
    const timing = { ...defaultTiming, ...options.timing };
    const stats = this.#stats;
    const links = this.#links;
    this.#log = log;
    this.#ownOrigin = log.origin;
    const topology = (this.#topology = new Topology(self));
    const origins = (this.#origins = new OriginTable(log));
    const outbox = (this.#outbox = new Outbox(nowMs));
    const ownLog = (this.#ownLog = new OwnLog(log, origins, outbox, options.startStamp ?? 0));
    const applier = (this.#applier = new EntryApplier(log, origins, stats));
    const flows = new Flows(options.classOf ?? (() => ''));
    const broadcast = (this.#broadcast = new TreeBroadcast(topology, links, outbox, stats, random, flows));
    const ownHeadQuery = (this.#ownHeadQuery = new OwnHeadQuery(ownLog, topology, links, outbox, nowMs));
    this.#acks = new Acks(outbox, self.id);
    const regionFreshness = (this.#regionFreshness = new RegionFreshness(origins));
    regionFreshness.addOrigin(self.region, log.origin);
    regionFreshness.setOwn(log.origin);
    const stability = (this.#stability = new Stability(log, regionFreshness, nowMs));
    this.#heads = new Heads({ log, origins, topology, regionFreshness, stability, random, nowMs });
    this.#heartbeats = new Heartbeats(topology, random, nowMs);
    this.#syncServer = new SyncServer(log, origins, outbox, isComplete);
    this.#sync = new Sync({
      log,
      origins,
      applier,
      topology,
      links,
      outbox,
      stats,
      random,
      nowMs,
      isComplete,
      everyMs: timing.syncEveryMs,
      onApplied: (applied, now) => this.#applied(applied, undefined, now),
      onFewApplied: (origin, writerId, few, atMs) => broadcast.forward(origin, writerId, few, false, atMs),
      onOwnHead: (head) => ownLog.checkHead(head),
    });
    const gapRepair = (this.#gapRepair = new GapRepair({
      log,
      origins,
      applier,
      topology,
      links,
      outbox,
      broadcast,
      stats,
      random,
      requestSync: (peerId, atMs) => this.#sync.plan(peerId, atMs),
      isSyncing: (origin) => this.#sync.isFetching(origin),
    }));
    this.#logReports = new LogReports({
      log,
      topology,
      origins,
      outbox,
      ownLog,
      ownHeadQuery,
      gapRepair,
      stats,
    });
    this.#partitionRecovery = new PartitionRecovery(topology, this.#sync, gapRepair, random);
    const everyMs = timing.auditEveryMs;
    this.#audit = new Audit({ log, origins, topology, outbox, stats, random, everyMs, nowMs });
  }

  /** A member is new or has changed. */
  setPeer(peer: Peer, now: Instant): void {
    const existing = this.#topology.peer(peer.id);
    if (existing === peer) return;
    this.#topology.set(peer);
    if (existing?.live !== peer.live || existing.origin !== peer.origin || existing.region !== peer.region) {
      if (existing !== undefined) this.#regionFreshness.removeOrigin(existing.region, existing.origin, false);
      if (peer.live) this.#regionFreshness.addOrigin(peer.region, peer.origin);
      else this.#regionFreshness.removeOrigin(peer.region, peer.origin, true);
      this.#stability.membersChanged();
    }
    if (peer.hasLeft !== true) this.#leftMs.delete(peer.id);
    else if (!this.#leftMs.has(peer.id)) this.#leftMs.set(peer.id, now.monoMs);
    if (!peer.live || existing?.live === true) return;
    if (!this.#hasPlannedSync) {
      // Fetches what was missed while this gateway was down, once membership has named all members.
      this.#hasPlannedSync = true;
      this.#sync.plan(undefined, now.monoMs + gatherMs);
    }
    this.#ownHeadQuery.memberIsAlive(peer.id, existing === undefined, now.monoMs);
    if (existing !== undefined) this.#partitionRecovery.memberReturned(peer, now.monoMs);
  }

  forgetPeer(id: string): void {
    const existing = this.#topology.peer(id);
    if (existing === undefined) return;
    this.#topology.delete(id);
    this.#links.forget(id);
    this.#ownHeadQuery.forget(id);
    this.#regionFreshness.removeOrigin(existing.region, existing.origin, false);
    this.#stability.membersChanged();
  }

  /** To be called before a log is removed. Returns false, and it must stay, while entries of it are on their way. */
  forgetLog(origin: OriginId, now: Instant): boolean {
    if (this.#sync.isFetching(origin) || this.#applier.waitingSeqs(origin).length > 0) return false;
    const row = this.#origins.row(origin);
    this.#heads.forget(row);
    this.#gapRepair.check(row, Infinity, undefined, now.monoMs);
    this.#origins.remove(row);
    return true;
  }

  /**
   * This gateway writes under a new origin from now on, and its earlier log is treated as another gateway's. What
   * others have of that log, up to `knownHead` at least, is missing here and fetched.
   */
  originRenewed(knownHead: number, now: Instant): void {
    const { origin } = this.#log;
    const row = this.#origins.row(this.#ownOrigin);
    const { region } = this.#topology.self;
    this.#regionFreshness.removeOrigin(region, this.#ownOrigin, false);
    this.#regionFreshness.addOrigin(region, origin);
    this.#regionFreshness.setOwn(origin);
    this.#ownOrigin = origin;
    this.#origins.learnHead(row, knownHead);
    this.#applied({ row, seenUpTo: this.#origins.refreshFormerOwn(row) }, undefined, now);
  }

  /** This gateway has learned the time, and may log from now on. */
  beginLogging(now: Instant): void {
    this.#ownLog.beginsAt(this.#log.stampNow(now));
  }

  /** Broadcasts entries that this gateway logged in the present step: the entries, oldest first, or their range. */
  committed(written: readonly LogEntry[] | SeqRange, now: Instant): void {
    const { origin } = this.#log;
    const head = this.#origins.refresh(this.#origins.row(origin));
    assertRule(2, ('from' in written ? written.to : (written.at(-1)?.seq ?? 0)) <= head);
    // A peer that joins later fetches these entries.
    if (this.#topology.peers.size === 0) return;
    const entries = 'from' in written ? this.#ownLog.read(written) : written;
    if (entries.length === 0) return;
    this.#broadcast.publish(origin, entries, contextOf(this.#log, origin, entries), now.monoMs);
  }

  /** The groups that may still write, with their origins. Each counts as a member whose head only its leader knows. */
  setGroups(origins: ReadonlyMap<string, OriginId>, regionOf: (id: string) => string | undefined): void {
    this.#heads.groups = origins;
    this.#heartbeats.groups = new Map([...origins.keys()].map((id) => [id, regionOf(id)]));
    this.#regionFreshness.setGroups(origins.values());
    this.#stability.membersChanged();
  }

  /**
   * Merges the entries of a group's chosen slot. Its leader broadcasts them, and a standby forwards them as if they had come so.
   * `holders` is set at the leader: the servers that have the slot. Call `resolveSuperseded` afterwards.
   */
  mergeChosen(
    origin: OriginId,
    groupId: string,
    dots: readonly EntryBody[],
    holders: readonly string[] | undefined,
    now: Instant,
  ): void {
    // Rule 1. A peer chooses the id of a group, and with it the origin.
    if (origin === this.#log.origin) return;
    this.#log.introduce(origin, groupId);
    const applied = this.#applier.apply(origin, dots, [], now);
    if (holders !== undefined) this.#broadcast.publish(origin, dots, [], now.monoMs, groupId, holders);
    // The leader serves the children of the tree's root itself.
    else if (!this.#topology.isRoot(origin, groupId))
      this.#broadcast.forward(origin, groupId, { dots: applied.fresh, context: [] }, false, now.monoMs);
    this.#applied(applied, undefined, now);
  }

  /** At a group's leader: at `atMs` its log went no further than `head`, and all later entries have stamps above `stamp`. */
  vouch(origin: OriginId, known: { head: number; stamp: number; atMs: number }, now: Instant): void {
    const [stampS, ageMs] = [Math.floor(known.stamp / secondUs), now.monoMs - known.atMs];
    this.#heads.vouch({ origin, head: known.head, stampS, seenLagS: 0, ageMs }, now.monoMs);
  }

  /** Gateways (node ids) whose heads are told first, so that their freshness is known best: the owners of zones. */
  prioritise(nodeIds: Iterable<string>): void {
    this.#heads.prioritise(nodeIds);
  }

  /** Begins to merge the entries that waited for the term of a zone. */
  zonesChanged(now: Instant): void {
    this.#applier.restartRetry();
    this.#retryDeferred(now);
  }

  #retryDeferred(now: Instant): void {
    for (const applied of this.#applier.retryDeferred(now)) this.#applied(applied, undefined, now);
    this.resolveSuperseded(now);
    this.#gapRepair.retrySoon(now.monoMs);
  }

  receive(from: Endpoint, message: ReplicationMessage, now: Instant): void {
    const nowMs = now.monoMs;
    // A peer would take a row that is missing here for overwritten or deleted.
    if (this.#log.lostDots !== undefined && readsRows.has(message.kind)) return;
    switch (message.kind) {
      case 'dots':
        return this.#receiveEntries(from, message, now);
      case 'ack':
        return this.#broadcast.acknowledged(message.by, message.tags, nowMs);
      case 'want':
        return this.#gapRepair.answer(message, from, nowMs);
      case 'heads':
        return this.#receiveHeads(message, now);
      case 'sync-open':
        return this.#syncServer.open(message, from, now);
      case 'sync-same':
        return this.#sync.equal(message.id, nowMs);
      case 'sync-busy':
        return this.#sync.busy(message, nowMs);
      case 'sync-vector':
        return this.#sync.receiveVector(message, now);
      case 'sync-pull':
        return this.#syncServer.pull(message, from, now);
      case 'sync-page':
        return this.#sync.receivePage(message, now);
      case 'sync-done':
        return this.#syncServer.release(message.by);
      case 'sync-hint':
        return this.#sync.receiveHint(message, nowMs);
      case 'state-pull':
        return this.#syncServer.statePull(message, from, now);
      case 'state-page':
        if (!this.#sync.receiveStatePage(message, now)) this.#audit.repair(message, now);
        return;
      case 'audit-ask':
        return this.#audit.answer(message, from);
      case 'audit-rows':
        return this.#audit.compare(message, nowMs);
      case 'audit-same':
        return this.#audit.equal(message.id);
      case 'audit-hint':
        return this.#audit.receiveHint(message, nowMs);
      case 'log-ask':
        return this.#logReports.answer(from, message, this.headKnown(message.origin));
      case 'log-tell':
        return this.#logReports.receive(message, now);
    }
  }

  /** When `tick` has something to do next, on the monotonic clock. */
  get nextTickMs(): number {
    return Math.min(
      this.#acks.nextMs,
      this.#broadcast.nextMs,
      this.#gapRepair.nextMs,
      this.#sync.nextMs,
      this.#audit.nextMs,
      this.#partitionRecovery.nextMs,
      this.#outbox.nextMs,
      this.#applier.nextMs,
      this.#heartbeats.nextMs,
      this.#ownHeadQuery.nextMs,
    );
  }

  tick(now: Instant): void {
    const nowMs = now.monoMs;
    this.#outbox.flush(nowMs);
    this.#broadcast.tick(nowMs);
    this.#gapRepair.tick(now);
    if (nowMs >= this.#applier.retryAtMs) this.#retryDeferred(now);
    this.resolveSuperseded(now);
    this.#partitionRecovery.tick(nowMs);
    this.#sync.tick(now);
    this.#ownHeadQuery.tick(nowMs);
    this.#audit.tick(now);
    this.#sendHeartbeats(now);
    this.#acks.tick(nowMs);
    this.#stopWaitingForLeft(nowMs);
  }

  #stopWaitingForLeft(nowMs: number): void {
    for (const [id, leftMs] of this.#leftMs) {
      if (nowMs < leftMs + afterLeavingMs) continue;
      this.#leftMs.delete(id);
      const peer = this.#topology.peer(id);
      if (peer !== undefined) this.#regionFreshness.removeOrigin(peer.region, peer.origin, false);
      this.#stability.membersChanged();
    }
  }

  /** The heads to add to a probe of a peer, or to the answer to one; undefined when there is no room. */
  headsFor(peerId: string, bytesMax: number, now: Instant): HeadsMessage | undefined {
    return this.#heads.compose(peerId, bytesMax, now);
  }

  /**
   * The age of the newest proof that everything a gateway had written was here. `of`: its node id, or an origin.
   * Undefined while nothing is proved.
   */
  freshness(of: OriginId | string, now: Instant): { readonly ageMs: number } | undefined {
    const { self } = this.#topology;
    const origin = of === self.id ? this.#log.origin : (this.#heads.originOf(of) ?? (of as OriginId));
    const ageMs = this.#heads.ageMs(origin, now.monoMs);
    return ageMs === undefined ? undefined : { ageMs };
  }

  /** Whether all entries of an origin up to this seq have been seen here. */
  seenUpTo(origin: OriginId, seq: number): boolean {
    return contiguousHead(this.#log.originLog(origin)?.seen ?? []) >= seq;
  }

  /**
   * Everything with a stamp up to this has been seen by every member that is not forgotten; 0 while that is not known.
   */
  stableStamp(now: Instant): number {
    return this.#stability.stableS(now) * secondUs;
  }

  /**
   * Whether a sync has compared what was seen, and every member that `counts` has told how far it knows this gateway's
   * log.
   */
  isOwnHeadKnown(counts: (nodeId: string) => boolean): boolean {
    return this.#sync.hasCompared && this.#ownHeadQuery.isComplete(counts);
  }

  /** Whether a member that `counts` was asked how far it knows this gateway's log, and has not responded. */
  isOwnHeadAwaited(counts: (nodeId: string) => boolean): boolean {
    return this.#ownHeadQuery.isAwaiting(counts);
  }

  /** How many members have told how far they know this gateway's log. */
  get ownHeadReports(): number {
    return this.#ownHeadQuery.answers;
  }

  /** Whether this member is among them. */
  hasReportedOwnHead(nodeId: string): boolean {
    return this.#ownHeadQuery.hasAnswered(nodeId);
  }

  /** See `Sync.takeCaughtUp`. */
  takeCaughtUp(): boolean {
    return this.#sync.takeCaughtUp();
  }

  /** Whether a sync is fetching entries of this origin or, without one, of any. */
  isFetching(origin?: OriginId): boolean {
    return this.#sync.isFetching(origin);
  }

  /** Whether whole state is being fetched. Missing entries wait for its end. */
  get isTransferring(): boolean {
    return this.#sync.isTransferring;
  }

  /**
   * A request waits for a log up to `seq`, which the gateway at `from` has. If the broadcast does not bring it in a moment, that
   * gateway is asked: a link of the tree may be cut.
   */
  fetch(origin: OriginId, seq: number, from: Endpoint, now: Instant): void {
    if (origin === this.#log.origin) return;
    const row = this.#origins.row(origin);
    this.#origins.learnHead(row, seq);
    this.#gapRepair.hurry(row, from, now.monoMs);
  }

  /** A digest of which entries were seen: equal on two gateways that have seen the same. */
  get digest(): number {
    return this.#origins.digest;
  }

  /** For status and metrics. Its cost grows with the gaps, not with the members. */
  status(now: Instant): ReplicationStatus {
    return {
      gaps: this.#gapRepair.missingEntries(now.monoMs),
      deferredEntries: this.#applier.deferredEntries,
      unacked: this.#broadcast.unacked,
      queues: {
        write: this.#outbox.queued('write'),
        repair: this.#outbox.queued('repair'),
        resync: this.#outbox.queued('resync'),
      },
      syncWith: this.#sync.peerId,
      serving: this.#syncServer.serving,
      stats: this.#stats,
    };
  }

  /** The highest seq that is known of an origin, here or elsewhere. */
  headKnown(origin: OriginId): number {
    const row = this.#origins.find(origin);
    return row === undefined ? 0 : (this.#origins.heads[row] as number);
  }

  takeEffects(): readonly ReplicationEffect[] {
    return this.#outbox.takeEffects();
  }

  #receiveEntries(from: Endpoint, message: DotsMessage, now: Instant): void {
    const { origin, dots: entries, context, tag, lead } = message;
    // The entries wait in the drive loop (`CopyBacklog`), and only their acknowledgement is due. In a burst that must be cheap.
    if (entries.length === 0 && tag !== 0) return this.#acks.owe(from, tag, now.monoMs);
    if (origin === this.#log.origin) {
      this.#ownLog.checkHead(entries.reduce((head, { seq }) => Math.max(head, seq), 0));
      if (tag !== 0) this.#acks.owe(from, tag, now.monoMs);
      return;
    }
    const writerId = this.#writerOf(message);
    if (writerId === undefined) {
      this.#stats.unnamed += 1;
      return;
    }
    // A group never uses a seq twice, and its standbys have seen nearly all that it broadcasts.
    if (!this.#heads.groups.has(writerId)) this.#logReports.reportReusedSeqs(origin, writerId, entries);
    const applied = this.#applier.apply(origin, entries, context, now);
    if (applied.fresh.some(({ seq }) => seq <= applied.seenUpTo))
      this.#sync.crossing.pushed(origin, now.monoMs);
    if (tag !== 0) this.#acks.owe(from, tag, now.monoMs);
    else this.#stats.repaired += applied.fresh.length;
    // A standby gets entries because the region's relay did not acknowledge them. It forwards also those that had
    // reached it another way, since the relay's children most likely lack them.
    const isStandby = lead && !this.#topology.isRoot(origin, writerId);
    const dots = isStandby ? entries : applied.fresh;
    if (dots.length > 0) this.#broadcast.forward(origin, writerId, { dots, context }, lead, now.monoMs);
    this.#applied(applied, from, now);
    this.resolveSuperseded(now);
    this.#gapRepair.checkContext(context, now.monoMs);
  }

  /** Merges the entries that waited for those that overwrote them. */
  resolveSuperseded(now: Instant): void {
    for (const applied of this.#applier.resolveSuperseded(now)) this.#applied(applied, undefined, now);
  }

  /** Node id of the gateway that writes these entries' log; undefined while nobody has told it. */
  #writerOf({ origin, nodeId }: DotsMessage): string | undefined {
    const known = this.#log.originLog(origin)?.nodeId;
    if (known !== undefined) return known;
    const writerId = nodeId ?? this.#topology.writerOf(origin)?.id;
    if (writerId !== undefined) this.#log.introduce(origin, writerId);
    return writerId;
  }

  #receiveHeads(message: HeadsMessage, now: Instant): void {
    this.#ownLog.checkHeadsBeforeStart(message.heads);
    const received = this.#heads.receive(message, now, (head) => this.#ownLog.checkHead(head));
    const { behind, differs, roundTripMs } = received;
    const region = this.#topology.peer(message.by)?.region;
    if (region !== undefined && roundTripMs !== undefined) this.#links.measuredRegion(region, roundTripMs);
    if (differs && now.monoMs >= this.#syncedOnDifferenceMs + syncOnDifferenceMs) {
      this.#syncedOnDifferenceMs = now.monoMs;
      this.#sync.plan(message.by, now.monoMs);
    }
    for (const row of behind) {
      this.#gapRepair.check(row, contiguousHead(this.#origins.seen(row)), undefined, now.monoMs);
    }
  }

  #sendHeartbeats(now: Instant): void {
    for (const { to, regions, groups } of this.#heartbeats.due(now)) {
      const peer = this.#topology.peer(to);
      if (peer === undefined) continue;
      const bytesMax = regions.length === 0 ? memberHeadsBytes : hubHeadsBytes + regions.length * claimBytes;
      const message =
        groups === undefined
          ? this.#heads.compose(to, Math.min(packetBytes, bytesMax), now, regions)
          : this.#heads.composeOfGroups(to, groups, now, regions);
      if (message !== undefined) this.#outbox.sendNow(peer.endpoint, 'packet', message);
    }
  }

  /** After entries of an origin were seen. `source`: the peer that sent them, where it may have more of them. */
  #applied(
    { row, seenUpTo }: Pick<Applied, 'row' | 'seenUpTo'>,
    source: Endpoint | undefined,
    now: Instant,
  ): void {
    this.#heads.reached(row, seenUpTo);
    this.#gapRepair.check(row, seenUpTo, source, now.monoMs);
  }
}
