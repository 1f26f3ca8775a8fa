import type { LogEntry, OriginId, ReplicatedRecord } from '../crdt/log-entry.ts';
import type { SeqRange, SeqRanges } from '../crdt/seq-ranges.ts';
import type { Instant } from '../kernel/instant.ts';
import { compareUtf8 } from '../kernel/utf8-order.ts';

/** What a replica knows of one origin's log. */
export interface OriginLog {
  readonly origin: OriginId;
  /** Node id of the gateway that writes, or wrote, this log. */
  readonly nodeId: string;
  /** Seqs whose entries were merged here, or are known to be superseded. */
  readonly seen: SeqRanges;
  /** Tombstones of entries up to this seq may be gone here: see collected.ts. */
  readonly collectedSeq: number;
}

/**
 * What merging an entry did.
 * - `applied`: it is seen now. Each of its records changed the state, lost against a newer version, or was set aside;
 * - `seen`: it had been seen before;
 * - `deferred`: it has the term of a zone that is not known here yet. It is *not* seen. Try again once zones change.
 */
export type MergeResult = 'applied' | 'seen' | 'deferred';

/** A register with the dot that wrote it, as pages of whole state have it. */
export interface DottedRecord extends Omit<ReplicatedRecord, 'attribution'> {
  readonly origin: OriginId;
  readonly seq: number;
  /** How many other registers the same entry wrote. */
  readonly beside: number;
}

/** Names a log entry. */
export interface Dot {
  readonly origin: OriginId;
  readonly seq: number;
}

/** A position in the order of (kind, key) in which whole state is read. */
export interface Cursor {
  readonly kind: number;
  readonly key: string;
}

export const startCursor: Cursor = { kind: 0, key: '' };

export function compareCursors(a: Cursor, b: Cursor): number {
  return a.kind - b.kind || compareUtf8(a.key, b.key);
}

/** A run of registers in the order of (kind, key), tombstones included. */
export interface Page {
  readonly from: Cursor;
  /** Exclusive end; undefined: the run goes on to the last register. */
  readonly to: Cursor | undefined;
  readonly rows: readonly DottedRecord[];
  /**
   * `collectedBelow` of the replica that read the page. A register with a higher stamp that the page lacks was lost
   * there, not deleted, and stays elsewhere. If omitted: nothing counts as deleted.
   */
  readonly collectedBelow?: number;
  /** The reader's marks (collected.ts). Only the last page has them. */
  readonly marks?: readonly Dot[];
  /** The reader had seen all tombstones that are gone here. So a register of its page that is missing here was lost, not deleted. */
  readonly hasSeenCollected?: boolean;
  /**
   * Conflicts of the reader about registers of this run. Their dots are seen, but they are not in its state. The
   * receiver judges them itself. Left out where there are none.
   */
  readonly conflicts?: readonly DottedRecord[];
}

/**
 * What replication asks of this gateway's state; `Replica` implements it. Calls that change something are made inside a
 * transaction of the store.
 */
export interface ReplicatedLog {
  /** The origin under which this gateway logs. */
  readonly origin: OriginId;
  readonly nodeId: string;
  /** All origins ever heard of, this gateway's own included. */
  origins(): Iterable<OriginLog>;
  originLog(origin: OriginId): OriginLog | undefined;
  /** Other origins that may have overwritten registers of this one: those of gateways that were granted its zones. */
  overwriters(origin: OriginId): Iterable<OriginId>;
  /** Names the gateway that writes an origin. Idempotent. */
  introduce(origin: OriginId, nodeId: string): void;
  /**
   * Merges an entry of another origin, which must have been introduced: all of its records or, where deferred, none.
   * `isInOrder`: each earlier entry of its log is merged, or is superseded and will count as seen in this transaction.
   */
  merge(entry: LogEntry, now: Instant, isInOrder?: boolean): MergeResult;
  /** Whether this entry should wait a few seconds for the earlier ones of its log. If omitted: none should. */
  prefersOrder?(entry: LogEntry, now: Instant): boolean;
  /** Whether `merge` would defer this entry now. */
  wouldDefer(entry: LogEntry): boolean;
  /**
   * Whether other entries may be deferred until this one is merged. Then it is merged at once, even when it is partial.
   */
  unblocksOthers(entry: Pick<LogEntry, 'records'>): boolean;
  /** Whether the stamp of a record is a reading of a gateway's clock, and not Consul's index. */
  hasClockStamp(record: ReplicatedRecord): boolean;
  /**
   * The seen entries of a range, newest first; those of which no register is left come without records. Stops after
   * `entriesMax` entries or, once there is one, after `bytesMax` bytes of keys and values. Includes records that were
   * set aside here: the receiver judges them itself.
   */
  read(origin: OriginId, range: SeqRange, entriesMax: number, bytesMax: number): readonly LogEntry[];
  /** Registers from a position on: at least one, and up to `rowsMax` rows or `bytesMax` bytes. */
  page(from: Cursor, rowsMax: number, bytesMax: number): Page;
  /**
   * Joins a page of another replica's state, as dotted version vector sets are joined (Preguiça et al., 2012). Takes
   * over registers that are newer in the page. Drops registers that the page lacks although `context`, which the other
   * replica had seen when it read the page, covers their dots: they were deleted, and the tombstone was collected.
   * A deletion beyond a fence is a conflict instead. All pages of one transfer have the same `context`.
   * Returns how many registers changed in this replica.
   */
  join(page: Page, context: ReadonlyMap<OriginId, SeqRanges>, now: Instant): number;
  /** Counts everything in `context` as seen, once what it stands for is here. */
  adoptContext(context: ReadonlyMap<OriginId, SeqRanges>, now: Instant): void;
  /**
   * Whole state was joined of a replica with this `collectedBelow` and these marks: what is gone from that replica never reached this one.
   */
  adoptCollected(below: number, marks: readonly Dot[]): void;
  /** Tombstones with stamps below this may be gone here, as may the registers that they deleted. */
  readonly collectedBelow: number;
  /** Set while damaged rows are missing here: the entries that they came with. Whole state of a peer that has those repairs it. */
  readonly lostDots?: readonly Dot[] | undefined;
  /** Such whole state was joined. */
  repaired?(): void;
  /** A clock reading above every stamp seen so far. Stamps of later writes are above it. */
  stampNow(now: Instant): number;
}

/** What is seen of each log now. */
export function seenOfAll(log: ReplicatedLog): ReadonlyMap<OriginId, SeqRanges> {
  const all = new Map<OriginId, SeqRanges>();
  for (const { origin, seen } of log.origins()) all.set(origin, seen);
  return all;
}
