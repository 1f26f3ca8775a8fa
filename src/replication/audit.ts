import type { OriginId } from '../crdt/log-entry.ts';
import { hasSeq, type SeqRanges } from '../crdt/seq-ranges.ts';
import { compareVersions } from '../crdt/version.ts';
import type { Instant } from '../kernel/instant.ts';
import type { Endpoint } from '../wire/endpoint.ts';
import { hasSeenCollected } from './collected.ts';
import { hashBytes, hashNumber, hashText, mix } from './hash.ts';
import { compareCursors, startCursor, type Cursor, type DottedRecord, type ReplicatedLog } from './log.ts';
import type { OriginSeen } from './message-parts.ts';
import { auditOriginsMax, originsMax, rangesMax, rowsMax, unsigned } from './messages.ts';
import type { OriginTable } from './origin-table.ts';
import type { Outbox } from './outbox.ts';
import { packetBytes } from './sizes.ts';
import type { ReplicationStats } from './stats.ts';
import type { Topology } from './topology.ts';
import { unpackPage } from './state-transfer.ts';
import type {
  AuditAskMessage,
  AuditHintMessage,
  AuditRow,
  AuditRowsMessage,
  StatePageMessage,
} from './sync-messages.ts';

/** The comparison of one run of registers with one peer. */
interface Round {
  readonly id: number;
  readonly peerId: string;
  readonly from: Cursor;
  readonly to: Cursor | undefined;
  /** When the round is given up without an answer. */
  readonly dueMs: number;
  /**
   * The log's `collectedBelow` at the start. Where it has risen since, the peer may still show registers whose
   * tombstones are gone here.
   */
  readonly collectedBelow: number;
  /** The peer asked for this round with a hint. Such a round sends no hint itself. */
  readonly hinted: boolean;
  /** Set once a divergence was found: what the peer had seen of all logs. Empty if it has not told that. */
  readonly repairContext: ReadonlyMap<OriginId, SeqRanges> | undefined;
}

export interface AuditOptions {
  readonly log: ReplicatedLog;
  readonly origins: OriginTable;
  readonly topology: Topology;
  readonly outbox: Outbox;
  readonly stats: ReplicationStats;
  readonly random: () => number;
  readonly everyMs: number;
  readonly nowMs: number;
}

/** Registers and bytes of one run. */
const runRows = 500;
const runBytesMax = 256 * 1024;
const answerTimeoutMs = 5000;

/**
 * Finds replicas that differ although they have seen the same log entries, and repairs them.
 *
 * Every `everyMs` the audit digests the next run of registers and compares the digest with a random peer's. Tombstones
 * are left out, since each gateway collects them in its own time. Where the digests differ, the peer sends its rows.
 * A differing row is a divergence only if the side with the older row had already seen the entry that wrote the newer
 * one; otherwise that entry is still on its way. So the audit needs no quiet moment. Where two rows have the same
 * version but different bytes, neither is newer, and both sides must have seen both entries.
 *
 * Divergences are counted. Each side then joins the other's page of registers. That deletes nothing: a register that one side lacks
 * may have been lost there. Nor does it bring a deleted register back: see `Page.hasSeenCollected`.
 */
export class Audit {
  readonly #options: AuditOptions;
  #cursor: Cursor = startCursor;
  #round: Round | undefined;
  #nextId: number;
  #nextRoundMs: number;

  constructor(options: AuditOptions) {
    this.#options = options;
    this.#nextId = Math.floor(options.random() * 0x7fff_ffff);
    this.#nextRoundMs = options.nowMs + options.everyMs * (0.5 + options.random());
  }

  get nextMs(): number {
    return this.#round === undefined ? this.#nextRoundMs : Math.min(this.#round.dueMs, this.#nextRoundMs);
  }

  tick(now: Instant): void {
    const nowMs = now.monoMs;
    if (this.#round !== undefined && nowMs >= this.#round.dueMs) this.#round = undefined;
    if (nowMs < this.#nextRoundMs) return;
    const { everyMs, random } = this.#options;
    this.#nextRoundMs = nowMs + everyMs * (0.5 + random());
    if (this.#round !== undefined) return;
    const peerId = this.#options.topology.randomPeer(random);
    if (peerId === undefined) return;
    const next = this.#begin(peerId, this.#cursor, false, nowMs);
    this.#cursor = next ?? startCursor;
  }

  /** Compares a peer's run with the same run of this replica, and responds that they are equal, or with this replica's rows. */
  answer(message: AuditAskMessage, from: Endpoint): void {
    const { log, outbox, topology } = this.#options;
    const rows = this.#run(message.from, message.to ?? undefined);
    // Too many tombstones lie between: the rows do not fit one message, and a part of them would look like a loss.
    if (rows === undefined || rows.length > rowsMax) return;
    const live = rows.filter(isLive);
    if (live.length === message.rows && digestOf(live) === message.digest) {
      outbox.sendNow(from, 'packet', { kind: 'audit-same', id: message.id });
      return;
    }
    const positions = new Map<OriginId, number>();
    const origins: OriginSeen[] = [];
    const positionOf = (origin: OriginId): number => {
      let at = positions.get(origin);
      if (at === undefined) {
        const existing = log.originLog(origin);
        const told = existing !== undefined && origins.length < 2 * auditOriginsMax;
        // An index past the end of the table: the peer learns nothing of this origin, so it concludes nothing.
        at = told ? origins.length : 2 * auditOriginsMax;
        positions.set(origin, at);
        if (told) origins.push({ origin, nodeId: existing.nodeId, seen: existing.seen });
      }
      return at;
    };
    for (const origin of message.origins) if (log.originLog(origin) !== undefined) positionOf(origin);
    const told: AuditRow[] = [];
    for (const row of rows) {
      const at = positionOf(row.origin);
      const { kind, key, seq, term, timeline, stamp } = row;
      const hash = unsigned(hashRow(row));
      told.push({ kind, key, at, seq, term, timeline, stamp, hash, live: isLive(row) });
    }
    outbox.sendNow(from, 'stream', {
      kind: 'audit-rows',
      id: message.id,
      by: topology.self.id,
      origins,
      rows: told,
      allSeen: [...log.origins()]
        .slice(0, originsMax)
        .map(({ origin, seen }) => ({ origin, ranges: seen.slice(0, rangesMax) })),
    });
  }

  /** The peer's run is equal. */
  equal(id: number): void {
    if (this.#round?.id === id) this.#round = undefined;
  }

  /** The peer's run differs: counts the divergences among its rows and asks for the page that repairs them. */
  compare(message: AuditRowsMessage, nowMs: number): void {
    const round = this.#round;
    if (round === undefined || round.id !== message.id) return;
    const { stats, outbox, topology } = this.#options;
    stats.auditsUnequal += 1;
    const diverged = this.#divergences(round, message);
    const peer = topology.peer(round.peerId);
    if (diverged === 0 || peer === undefined) {
      this.#round = undefined;
      return;
    }
    stats.divergences += diverged;
    const context = new Map(message.allSeen?.map(({ origin, ranges }) => [origin, ranges]));
    this.#round = {
      ...round,
      repairContext: context,
      dueMs: nowMs + answerTimeoutMs,
    };
    const by = topology.self.id;
    this.#pull(round, round.from);
    if (!round.hinted) outbox.sendNow(peer.endpoint, 'packet', { kind: 'audit-hint', by, from: round.from });
  }

  /** A peer found divergences: starts a round over the same run from this side. */
  receiveHint(message: AuditHintMessage, nowMs: number): void {
    if (this.#round === undefined) this.#begin(message.by, message.from, true, nowMs);
  }

  /** Joins a page of the run with the divergence, and asks for the rest of it. Ignores pages that this audit did not ask for. */
  repair(message: StatePageMessage, now: Instant): void {
    const round = this.#round;
    if (round?.repairContext === undefined || round.id !== message.id) return;
    this.#round = undefined;
    const page = unpackPage(message);
    if (page === undefined) return;
    const { log, origins, stats } = this.#options;
    for (const { origin, nodeId } of message.origins) {
      log.introduce(origin, nodeId);
      origins.row(origin);
    }
    // The others come as entries. A transfer that is under way would not notice them, although they may be deleted.
    const rows = page.rows.filter(({ origin, seq }) => hasSeq(log.originLog(origin)?.seen ?? [], seq));
    stats.divergencesRepaired += log.join(
      { ...page, rows, collectedBelow: 0, hasSeenCollected: hasSeenCollected(log, round.repairContext) },
      round.repairContext,
      now,
    );
    if (page.to === undefined || (round.to !== undefined && compareCursors(page.to, round.to) >= 0)) return;
    this.#round = round;
    this.#pull(round, page.to);
  }

  #pull({ id, peerId }: Round, from: Cursor): void {
    const { outbox, topology } = this.#options;
    const to = topology.peer(peerId)?.endpoint;
    if (to !== undefined)
      outbox.sendNow(to, 'stream', { kind: 'state-pull', id, by: topology.self.id, from });
  }

  /** Opens a round with a peer; returns where the next run begins (undefined: at the start of all). */
  #begin(peerId: string, from: Cursor, hinted: boolean, nowMs: number): Cursor | undefined {
    const { log, outbox, topology, stats } = this.#options;
    const peer = topology.peer(peerId);
    if (peer?.live !== true) return from;
    const page = log.page(from, runRows, runBytesMax);
    const rows = page.rows.filter(isLive);
    const names = [...new Set(rows.map(({ origin }) => origin))].slice(0, auditOriginsMax);
    this.#nextId = (this.#nextId + 1) % 0xffff_ffff;
    const { to } = page;
    const id = this.#nextId;
    const { collectedBelow } = log;
    const dueMs = nowMs + answerTimeoutMs;
    this.#round = { id, peerId, from, to, dueMs, collectedBelow, hinted, repairContext: undefined };
    stats.audits += 1;
    const small = names.length * 18 + from.key.length + (to?.key.length ?? 0) + 80 < packetBytes;
    outbox.sendNow(peer.endpoint, small ? 'packet' : 'stream', {
      kind: 'audit-ask',
      id,
      by: topology.self.id,
      from,
      to: to ?? null,
      rows: rows.length,
      digest: digestOf(rows),
      origins: names,
    });
    return to;
  }

  /** All rows of a run, tombstones included; undefined when there are more than `rowsMax`. */
  #run(from: Cursor, to: Cursor | undefined): readonly DottedRecord[] | undefined {
    const rows: DottedRecord[] = [];
    let at: Cursor | undefined = from;
    // This gateway may hold more rows between the ends than the peer, tombstones for example.
    for (let pages = 0; at !== undefined && pages < 16; pages++) {
      const page = this.#options.log.page(at, runRows, runBytesMax);
      for (const row of page.rows) {
        if (to !== undefined && compareCursors(row, to) >= 0) return rows;
        rows.push(row);
      }
      at = page.to;
      if (rows.length > rowsMax) return undefined;
    }
    return at === undefined ? rows : undefined;
  }

  /** How many registers differ although both sides had seen the entries that would explain it. */
  #divergences(round: Round, message: AuditRowsMessage): number {
    const ours = this.#run(round.from, round.to);
    if (ours === undefined) return 0;
    const theirs = new Map(message.rows.map((row) => [`${row.kind} ${row.key}`, row]));
    const theirSeen = new Map(message.origins.map(({ origin, seen }) => [origin, seen]));
    let diverged = 0;
    for (const row of ours) {
      const name = `${row.kind} ${row.key}`;
      const other = theirs.get(name);
      theirs.delete(name);
      if (other === undefined ? row.value === null : unsigned(hashRow(row)) === other.hash) continue;
      const order = other === undefined ? 1 : compareVersions(row, other);
      // The older side diverges if it had seen the entry of the newer row; a missing row counts as the older one.
      const peerHadSeen = order >= 0 && hasSeq(theirSeen.get(row.origin) ?? [], row.seq);
      const hadSeen = order <= 0 && other !== undefined && this.#hasSeen(message, other);
      diverged += Number(order === 0 ? peerHadSeen && hadSeen : peerHadSeen || hadSeen);
    }
    if (this.#options.log.collectedBelow !== round.collectedBelow) return diverged;
    for (const other of theirs.values()) diverged += Number(other.live && this.#hasSeen(message, other));
    return diverged;
  }

  #hasSeen(message: AuditRowsMessage, { at, seq }: AuditRow): boolean {
    const origin = message.origins[at]?.origin;
    const seen = origin === undefined ? undefined : this.#options.log.originLog(origin)?.seen;
    return hasSeq(seen ?? [], seq);
  }
}

/** Hashes what all replicas hold alike of a register. Its dot is left out: two gateways may log the same version. */
function hashRow(row: DottedRecord): number {
  let h = mix(hashText(row.key), row.kind);
  h = hashNumber(hashNumber(hashNumber(hashNumber(h, row.term), row.timeline), row.stamp), row.born);
  h = mix(h, row.ix === null ? 0 : hashText(row.ix));
  return mix(h, row.value === null ? 0 : hashBytes(row.value));
}

function isLive({ value }: DottedRecord): boolean {
  return value !== null;
}

function digestOf(rows: readonly DottedRecord[]): number {
  let h = 0;
  for (const row of rows) h = mix(h, hashRow(row));
  return unsigned(h);
}
