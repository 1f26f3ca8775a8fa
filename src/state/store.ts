import type { OriginId } from '../crdt/log-entry.ts';
import type { SeqRanges } from '../crdt/seq-ranges.ts';
import type { Version } from '../crdt/version.ts';
import type { Steps } from '../kernel/steps.ts';
import type { Kind } from './kinds.ts';

/** A register as a replica stores it: the replicated fields, then those that only this gateway uses. */
export interface Row extends Version {
  readonly kind: Kind;
  readonly key: string;
  /** `null`: a tombstone. */
  readonly value: Uint8Array | null;
  /** Stamp of the write that created the register, after its last deletion if there was one. */
  readonly born: number;
  /**
   * Local number of the origin that logged it (`OriginRow.ref`). 0 for kinds that are not replicated, and for
   * tombstones that only this gateway has (`WriteScope.deleteWithoutLog`).
   */
  readonly origin: number;
  readonly seq: number;
  /**
   * How many other registers its log entry had when it was written. Registers that are missing were overwritten since.
   */
  readonly beside: number;
  /** Secondary key: a service's name, the session that locks a key, a node's id. A tombstone keeps the last one. */
  readonly ix: string | null;
  readonly createIndex: number;
  readonly modifyIndex: number;
}

/** The kinds whose rows come and go under ever new keys, so that most of them can be tombstones. */
export type NodePart = typeof Kind.service | typeof Kind.check;

/** A secondary key, or a range of keys. */
export type Among = string | Pick<KeyRange, 'from' | 'to'>;

/** Synchronous reads of one consistent state. Keys are ordered by their UTF-8 bytes, and reads include tombstones unless they say otherwise. */
export interface RowView {
  get(kind: Kind, key: string): Row | undefined;
  /** Rows with `from <= key < to`; without `to`, up to the end of the kind. */
  range(kind: Kind, from: string, to: string | undefined, limit?: number): Iterable<Row>;
  /**
   * As `range`, without tombstones; by default all of the kind. Scans use this unless they need the tombstones, which may be days'
   * worth. Their number does not affect its cost for sessions, their locks, nodes and ACLs.
   */
  live(kind: Kind, from?: string, to?: string): Iterable<Row>;
  /** Rows whose secondary key is `ix`, ordered by key. */
  byIndex(kind: Kind, ix: string): Iterable<Row>;
  /** As `byIndex`, without tombstones. Their number does not affect its cost. */
  liveByIndex(kind: NodePart | typeof Kind.session, ix: string): Iterable<Row>;
  /** As `range`, without the tombstones that have a secondary key: those of services and of their checks. */
  liveRange(kind: NodePart, from: string, to: string | undefined): Iterable<Row>;
  /** The live checks that are not passing or are of type `session`, and maybe a few others, ordered by key. See `nonPassingChecks`. */
  suspectChecks(): Iterable<Row>;
  /** The highest modify index among the tombstones with a secondary key, or in a range; 0 if there is none. */
  deletedIndex(kind: NodePart | typeof Kind.session, among: Among): number;
  /** Highest modify index that a kind ever had, 0 when it never had a row. It does not fall when tombstones are removed. */
  tableIndex(kind: Kind): number;
}

/**
 * The state at one time, whatever is written later: for reads that pause. It reads a page of rows when an iteration needs the
 * first of them. It costs a copy of each row that is overwritten while it is open.
 */
export interface Snapshot extends RowView {
  /** As `range`, with fewer fields and several times as fast. Default: all of the kind. */
  scan(kind: Kind, from?: string, to?: string): Scan<ScannedRow>;
  /** As `scan` of a whole kind, without tombstones. */
  scanLive(kind: Kind): Scan<ScannedRow>;
  /** As `scan`, without values. It is the only read that does not check its rows for damage. */
  scanKeys(kind: Kind, from?: string, to?: string): Scan<KeyRow>;
  /** The store caches the result, so a later call reads only the rows that were written since. Not for the snapshot of a range. */
  project<T, R extends Pick<Row, 'key'>>(projection: Projection<T, R>): Steps<Projected<T>>;
  /** For the snapshot of a range: keys before this one will not be read again, so their old rows need not be kept. */
  forgetBefore(key: string): void;
  close(): void;
}

/** An item for some of the rows of a kind. Projections with the same name must be the same. */
export interface Projection<T, R = Row> {
  readonly name: string;
  readonly kind: Kind;
  /** At least the rows that have an item. */
  readonly rows: (view: Snapshot) => Iterable<R>;
  /** Depends on the row alone, which may be any of the kind, or a tombstone. */
  readonly map: (row: R | Row) => T | undefined;
}

/** The items of a projection, by the keys of their rows and in that order. */
export interface Projected<T> {
  get(key: string): T | undefined;
  values(from?: string): Iterable<T>;
}

export interface IndexedKey {
  readonly ix: string;
  readonly key: string;
}

export interface KeyRange {
  readonly kind: Kind;
  readonly from: string;
  /** Exclusive. Undefined: the end of the kind. */
  readonly to: string | undefined;
}

/** A range of a snapshot, which is read once: row by row, or page by page. */
export interface Scan<T> extends Iterable<T> {
  /** As many rows as can be read in about a millisecond, or about `limit`, and at least one. Undefined: that was all. */
  nextPage(limit?: number): readonly T[] | undefined;
  /** Leaves out all keys before this one. Undefined: all that follow. */
  skipTo(key: string | undefined): void;
}

/** The state that is on disk now. `range` and `byIndex` may load all their rows at once: read large ranges from a snapshot. */
export interface ReadView extends RowView {
  /** The present state, or only one range of it. Call it outside of transactions. */
  snapshot(range?: KeyRange): Snapshot;
  /**
   * A range of KV keys as it was when their table index was `index`. A call with the present index retains that state for later
   * calls, for as long as there is room. Undefined: the state is not retained.
   */
  snapshotAt(index: number, from: string, to: string | undefined): Snapshot | undefined;
  /** The keys of `byIndex`. It reads no rows, which is slow where values are large. */
  keysByIndex(kind: Kind, ix: string): readonly string[];
  /** Notes the keys that are written from now on. */
  recordKeys(kind: Kind): KeyRecorder;
  /** Up to `limit` tombstones whose modify index is below `belowIndex`, oldest first. */
  tombstones(belowIndex: number, limit: number): readonly { readonly kind: Kind; readonly key: string }[];
  /** How many tombstones have a modify index below `belowIndex`. Default: all. */
  tombstoneCount(belowIndex?: number): number;
  /** The live rows of a kind that have a secondary key (all locked keys, for example), in no order. */
  indexed(kind: Kind): Iterable<Row>;
  /** One page of `indexed`, ordered by secondary key and key. It reads no rows, and may show writes that are not on disk yet. */
  indexedKeys(kind: Kind, after: IndexedKey, limit: number): readonly IndexedKey[];
  /** The highest table index of all kinds, including kinds that only a newer version knows. */
  highestIndex(): number;
  /** Highest seq ever stored for an origin, 0 when none. It does not fall when rows are removed. */
  headSeq(origin: number): number;
  /** Kinds that ever had a row, ascending. */
  kinds(): readonly Kind[];
  /** All origins that this database knows, ordered by `ref`. */
  origins(): readonly OriginRow[];
  /**
   * Rows of an origin's log entries, from the highest seq down; rows of one entry are adjacent. Make no other call
   * to the store during the iteration. The iteration may be abandoned.
   */
  byDots(origin: number, fromSeq: number, toSeq: number): Iterable<Row>;
  /** Records that were set aside, ordered by id, starting after `afterId` (0: from the first). */
  setAside(table: SetAsideTable, afterId: number, limit: number): readonly SetAside[];
  /** Records that were set aside from these log entries, from the highest seq down. */
  setAsideByDots(table: SetAsideTable, origin: OriginId, fromSeq: number, toSeq: number): readonly SetAside[];
  /** Number of records in the table now, and number ever put there. */
  setAsideCount(table: SetAsideTable): { readonly now: number; readonly ever: number };
}

/**
 * An origin: the id under which a gateway logs or logged. Each database numbers origins for itself; its own first
 * one is 1.
 */
export interface OriginRow {
  readonly ref: number;
  readonly id: OriginId;
  /** Node id of the gateway. */
  readonly nodeId: string;
  /** Seqs that were received, as last written to disk: see `Replica.flush`. */
  readonly seen: SeqRanges;
}

/**
 * - `quarantine`: records that broke a rule. Bounded: the oldest are dropped first, and counted.
 * - `conflicts`: records that an owner logged beyond the fence of the next grant. Removed only when an operator says
 *   so.
 */
export type SetAsideTable = 'quarantine' | 'conflicts';

/** A record that came from another gateway and was not merged, with everything needed to merge it later. */
export interface SetAside extends Version {
  /** Ascending in the order in which they were set aside. */
  readonly id: number;
  /** The reason: a `QuarantineReason` or a `ConflictReason`. */
  readonly why: string;
  /** When it was set aside, by this gateway's clock: microseconds since the epoch. */
  readonly atUs: number;
  /** For a conflict: prefix and term of its zone at that time. For a quarantined record: '' and 0. */
  readonly zone: string;
  readonly zoneTerm: number;
  readonly origin: OriginId;
  readonly seq: number;
  readonly kind: Kind;
  readonly key: string;
  readonly born: number;
  readonly ix: string | null;
  readonly value: Uint8Array | null;
  /** An operator had this conflict written again. */
  readonly replayed: boolean;
}

/** Limits of the quarantine; beyond them the oldest records are dropped. Both are estimates. */
export const quarantineRowsMax = 1000;
export const quarantineBytesMax = 32 * 1024 * 1024;
/**
 * Conflicts that are kept; beyond them the oldest are dropped. They are writes of clients, so there is room for those of
 * a long partition. The value is an estimate.
 */
export const conflictsMax = 100_000;

export interface KeyRecorder {
  readonly keys: ReadonlySet<string>;
  close(): void;
}

export type ScannedRow = Pick<Row, 'key' | 'value' | 'born' | 'createIndex' | 'modifyIndex'>;

export interface KeyRow {
  readonly key: string;
  readonly live: boolean;
  readonly modifyIndex: number;
}

/**
 * Runs a slice of a transaction, unless the store is still busy with earlier ones. When `work` returns true that was the last one.
 * Call it until it returns true: then all slices are committed.
 */
export type SlicedTransaction = (work: () => boolean) => boolean;

/** Lets a caller go on while a store waits for its disk. */
export interface Disk {
  /**
   * As `Store.transact`, but returns before the transaction is on disk. Until then reads of registers show the state before it.
   * Returns false if it needs no flush. Else `done` is called later, with the error if the disk has failed.
   */
  transact(work: () => void, done: (error: unknown) => void): boolean;
  /** A transaction that begins while the disk is busy calls `hurry` first. */
  isBusy(): boolean;
  /** Calls once, when the disk is no longer busy. */
  whenIdle(call: () => void): void;
  /** Blocks until the disk is no longer busy. @throws the error of a disk that has failed */
  hurry(): void;
}

/**
 * Where registers are stored. One writer; every call is synchronous. Writes happen only inside `transact` and are
 * durable when it returns. When `work` throws, everything is rolled back and the error is thrown on.
 */
export interface Store extends ReadView {
  transact<T>(work: () => T): T;
  /** Undefined: the state is in memory. */
  readonly disk?: Disk | undefined;
  /**
   * Begins a transaction that is done in slices. Between them the store shows the state before it, as do all snapshots that are
   * taken before its end. Retained states end with it. `hurry` has to run all remaining slices: something cannot wait for them.
   * Undefined: the store cannot do that now.
   */
  beginSliced?(hurry: () => void): SlicedTransaction | undefined;
  /** A part of a transaction (a savepoint). It is undone when `work` returns `keep: false` or throws. */
  attempt<T>(work: () => { readonly keep: boolean; readonly value: T }): T;
  /** As `attempt`, for a part that spans slices. Returns a function that ends it. */
  savepoint?(): (keep: boolean) => void;
  /** If `work` returns true, `Disk.transact` needs no flush for its writes: they may be lost until the next flush. */
  withoutFlush(work: () => boolean): void;
  put(row: Row): void;
  /** Removes a row without leaving a tombstone. */
  remove(kind: Kind, key: string): void;
  getMeta(name: string): string | undefined;
  setMeta(name: string, value: string): void;
  /** Adds an origin or replaces what is known of it. */
  putOrigin(row: OriginRow): void;
  /** Removes an origin that no row names, its head and its mark: the ref may be given again. */
  removeOrigin(ref: number): void;
  /** Puts a record into the quarantine or among the conflicts. Returns its id. */
  putSetAside(table: SetAsideTable, record: Omit<SetAside, 'id'>): number;
  /** Notes that a conflict was written again. */
  markReplayed(id: number): void;
  removeSetAside(table: SetAsideTable, id: number): void;
  close(): void;
}
