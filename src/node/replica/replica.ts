// The replicated state of one gateway.
//
// Promise: replicas that have seen the same log entries have the same state, in whichever order the entries came.
//
// Mechanism: a command is checked for ownership (ownership.ts), decided (decide.ts), and logged. Entries of other gateways are
// merged by version (merging.ts).
//
// Rules:
// E1. A gateway decides a command only if it owns everything that the command writes, and has the logs of earlier owners.
// E2. The records of a log entry are applied together, or not at all.
// E3. A record whose writer had no permission for it is not merged, and is not dropped either. It is kept as a conflict or in
//     quarantine (set-aside-records.ts).

import type { LogEntry, OriginId, ReplicatedRecord } from '../../crdt/log-entry.ts';
import type { SeqRange, SeqRanges } from '../../crdt/seq-ranges.ts';
import { must } from '../../kernel/assert.ts';
import type { Instant } from '../../kernel/instant.ts';
import { versionSpacing, type GatewayIndex } from '../../kernel/stamp.ts';
import type { Steps } from '../../kernel/steps.ts';
import type { Cursor, Dot, MergeResult, OriginLog, Page, ReplicatedLog } from '../../replication/log.ts';
import type { Command, CommandOutcome } from '../../state/command.ts';
import { putGroup, type GroupValue } from '../../state/groups.ts';
import { Kind } from '../../state/kinds.ts';
import { ManyKeys } from '../../state/kv/many-keys.ts';
import { sourceIndexOf } from '../../state/migration/source-index.ts';
import type { WriteScope } from '../../state/write-scope.ts';
import type { ReadView, Row, Store } from '../../state/store.ts';
import { encodeValue, type ZoneValue } from '../../state/values.ts';
import { decide, decideInSteps, highestOfKeys } from './decide.ts';
import { keysOfSeveralEntries } from './large-commands.ts';
import type { MarkedKeys } from '../../state/kv/entry-marks.ts';
import { GroupWriter } from '../groups/group-writer.ts';
import type { MergeCounts } from './set-aside-records.ts';
import { Merging, type EarlyRelease } from './merging.ts';
import { ownershipRefusal } from './ownership.ts';
import { readEntries, readPage } from './log-reader.ts';
import { noteRepaired } from '../startup/damage.ts';
import { UnneededLogs } from './unneeded-logs.ts';
import type { Writer } from './writer.ts';

import { ReplicaCore, type ReplicaOptions } from './replica-core.ts';

export type { ReplicaOptions } from './replica-core.ts';

/** Bounds an entry of a restore. Other gateways merge a log entry at once, and 128 values may have 64 MiB. */
const restoredEntryBytesMax = 1024 * 1024;

/** What one command did. */
export interface Step {
  readonly outcome: CommandOutcome;
  /** Topics that it changed: blocking queries on them must be evaluated again once the transaction is on disk. */
  readonly touched: ReadonlySet<string>;
  readonly index: GatewayIndex;
}

/** `OriginRow.ref` of the gateway's first own origin, in every database. */
export const ownOrigin = 1;

/** Term of the zone that founds a datacenter. */
const foundingTerm = 1;

const clusterForm = /^[0-9a-f]{16}$/;

/**
 * The replicated state of one gateway: commands and log entries of other gateways go in, outcomes and changed topics
 * come out. All state is in the store, and the time is an argument. Methods that change something must be called inside
 * a transaction of the store, and `flush` last. If the transaction fails, the replica must be discarded.
 */
export class Replica implements ReplicatedLog {
  readonly #store: Store;
  readonly #core: ReplicaCore;
  readonly #merging: Merging;
  readonly nodeId: string;
  readonly unneededLogs: UnneededLogs;

  constructor(options: ReplicaOptions) {
    this.#store = options.store;
    this.nodeId = options.nodeId;
    this.#core = new ReplicaCore(options);
    this.#merging = new Merging(this.#core);
    this.unneededLogs = new UnneededLogs(this.#core);
  }

  get view(): ReadView {
    return this.#store;
  }

  /** The highest index that this gateway can have shown to a client. */
  get highestIndex(): GatewayIndex {
    return this.#core.highest;
  }

  /** Whether a stamp stands for one state of a zone's keys. A migration has several writers for each key. See `AmbiguousStamps`. */
  isUnambiguous(stamp: number): boolean {
    return !this.#core.isMigrating && !this.#core.ambiguousStamps.has(stamp);
  }

  get origin(): OriginId {
    return this.#core.origins.own.id;
  }

  get headSeq(): number {
    return this.#core.origins.headSeq;
  }

  /** The zones in force, ordered by prefix. A new array whenever one of them changed. */
  get zones(): readonly ZoneValue[] {
    return this.#core.zones.list;
  }

  /** By id, dissolved ones included. A new map whenever one of them changed. */
  get groups(): ReadonlyMap<string, GroupValue> {
    return this.#core.groups;
  }

  get counts(): Readonly<MergeCounts> {
    return this.#merging.counts;
  }

  /** 16 hex digits; empty while this database belongs to no cluster. */
  get cluster(): string {
    return this.#store.getMeta('cluster') ?? '';
  }

  /**
   * Founds the datacenter: creates the root zone, which this gateway or a new group owns under term 1. Where a root zone exists,
   * nothing happens, except that the founder stores the cluster's id if its database has none.
   */
  found(now: Instant, cluster?: string, group?: GroupValue): Step | undefined {
    const stored = this.#core.zones.get('')?.value;
    const founds = stored === undefined || (stored.ownerId === this.nodeId && stored.term === foundingTerm);
    if (founds && cluster !== undefined && clusterForm.test(cluster) && this.cluster === '') {
      this.#store.setMeta('cluster', cluster);
    }
    if (stored !== undefined) return undefined;
    const root: ZoneValue = { prefix: '', ownerId: group?.id ?? this.nodeId, term: foundingTerm };
    const scope = this.#core.scope(now);
    scope.putWithTerm(Kind.zone, root.prefix, encodeValue(root), root.term);
    if (group !== undefined) putGroup(scope, group);
    this.#core.finish(scope);
    this.#merging.runFollowUps(now);
    return { outcome: { kind: 'catalog' }, touched: scope.touched, index: scope.index };
  }

  /** Carries out a command, or refuses it when this gateway does not own everything that it writes. */
  step(command: Command, now: Instant): Step {
    const core = this.#core;
    const scope = this.#scopeOf(command, now);
    const outcome = ownershipRefusal(core, command) ?? decide(core, scope, command);
    core.finish(scope);
    if (core.hasFollowUps) this.#merging.runFollowUps(now);
    return { outcome, touched: scope.touched, index: scope.index };
  }

  /** The outcome of a command that this gateway may not carry out now; undefined where it may. Changes nothing. */
  refusal(command: Command): CommandOutcome | undefined {
    return ownershipRefusal(this.#core, command);
  }

  /** As `step`, for `LargeCommands`. Nothing else may change the replica in a pause. */
  *stepWithPauses(command: Command, now: Instant): Steps<{ outcome: CommandOutcome; keys?: ManyKeys }> {
    const core = this.#core;
    const refusal = ownershipRefusal(core, command);
    if (refusal !== undefined) return { outcome: refusal };
    const scope = this.#scopeOf(command, now);
    if (command.kind === 'restore') scope.entryBytesMax = restoredEntryBytesMax;
    const [steps, keys] = [decideInSteps(core, scope, command), new ManyKeys()];
    let step = steps.next();
    for (; step.done !== true; step = steps.next()) yield scope.moveKeysTo(keys);
    core.finish(scope);
    if (core.hasFollowUps) this.#merging.runFollowUps(now);
    return { outcome: step.value, ...(scope.changed && { keys }) };
  }

  #scopeOf(command: Command, now: Instant): WriteScope {
    const scope = this.#core.scope(now, highestOfKeys(this.#store, command) + versionSpacing - 1);
    const unfinished = keysOfSeveralEntries(this.#store, command);
    scope.marksEntries = unfinished !== undefined;
    scope.marksCatalog = unfinished?.catalog === true;
    return scope;
  }

  /** By log, the keys of other gateways' large writes of which a part was merged since the last call. */
  takeMarkedKeys(): readonly (readonly [OriginId, MarkedKeys])[] {
    const marked = [...this.#core.marked];
    this.#core.marked.clear();
    return marked;
  }

  /** Those that were merged since the last call. */
  takeEarlyReleases(): readonly EarlyRelease[] {
    return this.#merging.earlyReleases.splice(0);
  }

  /** Runs any writes of this gateway under one stamp. */
  write(now: Instant, work: (scope: WriteScope, writer: Writer) => void): void {
    const scope = this.#core.scope(now);
    work(scope, this.#core);
    this.#core.finish(scope);
  }

  /** For a server that begins to lead a group. */
  groupWriter(groupId: string, now: Instant): GroupWriter {
    return new GroupWriter(this.#core, groupId, now);
  }

  /** Runs writes of local kinds. */
  writeLocally(now: Instant, work: (scope: WriteScope) => void): void {
    const scope = this.#core.scope(now);
    work(scope);
    this.#core.finish(scope);
  }

  /** Stores a row of a local kind that no client reads. It uses no index, so the next stamp can still be shown as an index. */
  putUnindexed(kind: Kind, key: string, value: Uint8Array): void {
    const version = { term: 0, timeline: 0, stamp: 0, born: 0, createIndex: 0, modifyIndex: 0 };
    this.#store.put({ kind, key, value, ...version, origin: 0, seq: 0, beside: 0, ix: null });
  }

  /** Topics that changed since the last call, for any reason: see `Step.touched`. */
  takeTouched(): ReadonlySet<string> {
    return this.#core.takeTouched();
  }

  /** Stores what was seen of logs. The last call of every transaction. */
  flush(): void {
    this.#core.origins.flush();
  }

  /**
   * Runs the merge of a slot that is already on this disk. The merge needs no flush, because a restart would repeat it. It does
   * need one if it logs something, changes owners, or assigns a fresh index, which would differ the next time.
   */
  repeatably(merge: () => void): void {
    const core = this.#core;
    const { unrepeatable } = core;
    this.flush();
    this.#store.withoutFlush(() => {
      merge();
      this.flush();
      return core.unrepeatable === unrepeatable;
    });
  }

  getMeta(name: string): string | undefined {
    return this.#store.getMeta(name);
  }

  /**
   * While set, this gateway logs none of its `FollowUpWrites`, because its database may be a restored backup whose next
   * seqs are used up. Call `runFollowUps` after unsetting it.
   */
  set followUpsPaused(on: boolean) {
    this.#merging.followUpsPaused = on;
  }

  /** While set, none of this gateway's zones is ready: see `Completeness`. Call `runFollowUps` after unsetting it. */
  set zonesPaused(on: boolean) {
    this.#core.zonesPaused = on;
  }

  /** See `ReplicaCore.isFirstFetch`. */
  set isFirstFetch(on: boolean) {
    this.#core.isFirstFetch = on;
  }

  endFirstFetch(now: Instant): void {
    this.#core.endFirstFetch(now);
  }

  runFollowUps(now: Instant): void {
    this.#merging.runFollowUps(now);
  }

  /** Stores a small value beside the registers, in the same transaction. */
  setMeta(name: string, value: string): void {
    this.#store.setMeta(name, value);
  }

  /**
   * Switches to a new origin, because the database is a restored backup and other gateways have different entries above
   * `sinceSeq`. The entries that this process logged above that seq are logged again under the new origin, with the same records
   * and versions.
   */
  renewOrigin(origin: OriginId, sinceSeq: number): void {
    const { origins, store } = this.#core;
    const { ref } = origins.renewOwn(origin, sinceSeq);
    this.vouchForEarlierLogs();
    const rows: Row[] = [...store.byDots(ref, sinceSeq + 1, Number.MAX_SAFE_INTEGER)].toReversed();
    let lastSeq: number | undefined;
    for (const row of rows) {
      if (row.seq !== lastSeq) origins.advance(1);
      lastSeq = row.seq;
      store.put({ ...row, origin: origins.own.ref, seq: origins.headSeq });
    }
  }

  /**
   * Logs an entry without registers. Other gateways receive it as a superseded entry, and count it as seen only once they have
   * this gateway's earlier logs. So a replica that has the present log up to this entry has everything that the gateway wrote
   * before.
   */
  vouchForEarlierLogs(): void {
    this.#core.origins.logEmptyEntry();
  }

  /** Whether this gateway, or a group that it leads, owns a zone and has everything that counts of its earlier owners' logs. */
  zoneReady({ prefix }: Pick<ZoneValue, 'prefix'>): boolean {
    const zone = this.#core.zones.get(prefix);
    return zone !== undefined && [this.#core, ...this.#core.led].some((writer) => writer.isReady(zone));
  }

  /** Origins of a zone's earlier owners of which entries that count are missing here. */
  zoneAwaits({ prefix }: Pick<ZoneValue, 'prefix'>): readonly OriginId[] {
    const zone = this.#core.zones.get(prefix);
    return zone === undefined ? [] : this.#core.missing(zone);
  }

  /** Whether this gateway logged a row, under its present origin or an earlier one, or has inherited it from a group. */
  isOwnRow(row: Row): boolean {
    return this.writerOf(row) === this.nodeId;
  }

  /** Id of the gateway or group whose row it is. */
  writerOf(row: Row): string | undefined {
    return this.#core.writerOf(row);
  }

  /** Whether a write of `key` would be a conflict, if it had the term and the log entry of this row. */
  isBeyondFence(row: Row, key: string): boolean {
    const origin = this.#core.origins.ofRow(row);
    const writer = origin && { origin: origin.id, seq: row.seq, nodeId: origin.nodeId };
    return writer !== undefined && this.#core.zones.judge(Kind.kv, key, row.term, writer).kind === 'over';
  }

  /** The log that a row came from, by its `Row.origin`. */
  writer(originRef: number): OriginLog | undefined {
    const origin = this.#core.origins.ofRow({ origin: originRef });
    return origin && this.#core.origins.log(origin.id);
  }

  origins(): Iterable<OriginLog> {
    return this.#core.origins.logs();
  }

  originLog(origin: OriginId): OriginLog | undefined {
    return this.#core.origins.log(origin);
  }

  /**
   * The logs that may have overwritten records of a log: those of gateways that were ever granted a zone, and the writer's own
   * logs under other origins. In a lent zone any gateway may have overwritten a register. An empty log is left out, because its
   * own writes were overwritten by a log that is included.
   */
  overwriters(origin: OriginId): readonly OriginId[] {
    const { origins, zones } = this.#core;
    const writer = origins.get(origin)?.nodeId;
    const others: OriginId[] = [];
    for (const { id, nodeId, isEmpty } of origins.all()) {
      if (isEmpty || id === origin) continue;
      if (nodeId === writer || zones.everLent || zones.everGranted.has(nodeId)) others.push(id);
    }
    return others;
  }

  introduce(origin: OriginId, nodeId: string): void {
    this.#core.origins.introduce(origin, nodeId);
  }

  merge(entry: LogEntry, now: Instant, isInOrder = false): MergeResult {
    return this.#merging.merge(entry, now, isInOrder);
  }

  /**
   * Keys that are merged out of order get an index that no other server shows. A group's log has no lasting gaps, so its servers
   * wait for the order. Other gateways wait only just after their start, since a loss on the WAN would delay all later writes.
   */
  prefersOrder({ origin, records }: LogEntry, now: Instant): boolean {
    const core = this.#core;
    const group = core.groups.get(core.origins.get(origin)?.nodeId ?? '');
    if (group === undefined || core.isMigrating || core.isFirstFetch) return false;
    if (!records.some(({ kind }) => kind === Kind.kv)) return false;
    return group.seats.some(({ nodeId }) => nodeId === this.nodeId) || core.isYoung(now);
  }

  /** Lists the records of an unseen entry as conflicts where a takeover has ended its writer's zone. The entry stays unseen. */
  listIfFenced(entry: LogEntry, now: Instant): void {
    this.#merging.listIfFenced(entry, now);
  }

  hasClockStamp({ kind, key, term, timeline, stamp }: ReplicatedRecord): boolean {
    return sourceIndexOf(this.#core.zones, { kind: kind as Kind, key, term, timeline, stamp }) === undefined;
  }

  unblocksOthers({ records }: Pick<LogEntry, 'records'>): boolean {
    return records.some(({ kind }) => kind === Kind.zone);
  }

  wouldDefer(entry: LogEntry): boolean {
    return this.#merging.wouldDefer(entry);
  }

  read(origin: OriginId, range: SeqRange, dotsMax: number, bytesMax: number): readonly LogEntry[] {
    return readEntries(this.#core, origin, range, dotsMax, bytesMax);
  }

  page(from: Cursor, rowsMax: number, bytesMax: number): Page {
    return readPage(this.#core, from, rowsMax, bytesMax);
  }

  join(page: Page, context: ReadonlyMap<OriginId, SeqRanges>, now: Instant): number {
    return this.#merging.join(page, context, now);
  }

  adoptContext(context: ReadonlyMap<OriginId, SeqRanges>, now: Instant): void {
    this.#merging.adoptContext(context, now);
  }

  adoptCollected(below: number, marks: readonly Dot[]): void {
    const { origins } = this.#core;
    origins.raiseCollectedBelow(below);
    for (const { origin, seq } of marks) origins.markCollected(must(origins.get(origin)), seq);
  }

  get lostDots(): ReplicatedLog['lostDots'] {
    return this.#core.lostDots;
  }

  repaired(): void {
    if (this.#core.lostDots === undefined) return;
    this.#core.lostDots = undefined;
    noteRepaired(this.#store);
  }

  get collectedBelow(): number {
    return this.#core.origins.collectedBelow;
  }

  stampNow(now: Instant): number {
    return this.#core.stampNow(now.wallUs);
  }
}
