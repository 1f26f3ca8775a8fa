import type { OriginId } from '../crdt/log-entry.ts';
import type { SeqRange } from '../crdt/seq-ranges.ts';
import type { Cursor, Dot, DottedRecord } from './log.ts';
import type { EntryBody, OriginName, OriginRanges, OriginSeen } from './message-parts.ts';

// Messages by which two gateways compare what they have seen, transfer whole state, and compare runs of registers.

/** A gateway that has just started asks how far others know the log that it writes. */
export interface LogAskMessage {
  readonly kind: 'log-ask';
  readonly by: string;
  readonly origin: OriginId;
  /** The log's head and the gateway's clock (as a stamp) when it started. */
  readonly head: number;
  readonly stamp: number;
}

/**
 * To the writer of a log: how far the log is known. Also sent unasked, when the writer used seqs again that the sender
 * has seen with other contents.
 */
export interface LogTellMessage {
  readonly kind: 'log-tell';
  readonly by: string;
  readonly origin: OriginId;
  readonly head: number;
  /** Seqs up to `head` were used twice, for different entries. */
  readonly forked: boolean;
  /** As in `HeadsMessage`, so that a gateway knows the fleet's time before it logs anything. */
  readonly wallMs?: number;
  /** The terms of the takeovers that the sender knows. Left out if there are none. */
  readonly takeovers?: readonly number[];
}

/** The highest terms fit into a packet. */
export const takeoversMax = 100;

/** Opens a sync: digests of all that the asker has seen, bucket by bucket (see `OriginTable`). */
export interface SyncOpenMessage {
  readonly kind: 'sync-open';
  readonly id: number;
  readonly by: string;
  readonly digests: Uint8Array;
}

/** Responds to `sync-open`: nothing differs. */
export interface SyncSameMessage {
  readonly kind: 'sync-same';
  readonly id: number;
}

/** Refuses a request of a sync for now: too many peers are served, or too much waits to be sent. */
export interface SyncBusyMessage {
  readonly kind: 'sync-busy';
  readonly id: number;
  readonly retryMs: number;
}

/** Responds to `sync-open`: what the sender has seen of the origins in the buckets whose digests differ. */
export interface SyncVectorMessage {
  readonly kind: 'sync-vector';
  readonly id: number;
  readonly by: string;
  /** These two are unused: see `vectorFields`. */
  readonly collectedBelow: number;
  readonly seenStampS: number;
  /** Numbers of the buckets that differ. */
  readonly buckets: readonly number[];
  readonly seen: readonly OriginSeen[];
  /** The marks of those origins: see collected.ts. */
  readonly marks?: readonly Dot[];
}

/** Asks for entries; answered with `sync-page`. */
export interface SyncPullMessage {
  readonly kind: 'sync-pull';
  readonly id: number;
  readonly by: string;
  readonly items: readonly OriginRanges[];
}

/** Entries of one origin. */
export interface SyncGroup extends OriginName {
  readonly superseded: readonly SeqRange[];
  /** Newest first. */
  readonly dots: readonly EntryBody[];
}

export interface SyncPageMessage {
  readonly kind: 'sync-page';
  readonly id: number;
  /** The page answers the whole request: the sender does not have what is not in it. */
  readonly whole: boolean;
  readonly groups: readonly SyncGroup[];
  /** As in `DotsMessage`. */
  readonly context: readonly OriginRanges[];
}

/** Ends a sync: the receiver can serve another peer. */
export interface SyncDoneMessage {
  readonly kind: 'sync-done';
  readonly by: string;
}

/** The sender has entries that the receiver may lack, and invites it to open a sync. */
export interface SyncHintMessage {
  readonly kind: 'sync-hint';
  readonly by: string;
  readonly digest: number;
  /** The member that brought the entries into the region: the root of the tree along which hints are forwarded. */
  readonly root: string;
  /** The sender is fetching a backlog of these logs from another region. */
  readonly fetching?: readonly OriginId[];
}

/** Asks for the next page of whole state. */
export interface StatePullMessage {
  readonly kind: 'state-pull';
  readonly id: number;
  readonly by: string;
  readonly from: Cursor;
}

/** A register with the dot that wrote it. */
export interface StateRow extends Omit<DottedRecord, 'origin'> {
  /** Index of its origin in the message's `origins`. */
  readonly at: number;
}

export interface StatePageMessage {
  readonly kind: 'state-page';
  readonly id: number;
  readonly from: Cursor;
  readonly to: Cursor | null;
  readonly collectedBelow: number;
  readonly origins: readonly OriginName[];
  readonly rows: readonly StateRow[];
  /** `Page.conflicts`. */
  readonly aside: readonly StateRow[];
  /** In the last page: the marks of all origins, unless they are too many for a message. */
  readonly marks?: readonly Dot[];
}

/** Opens an audit of a run of registers, with the number and digest of the asker's live rows. */
export interface AuditAskMessage {
  readonly kind: 'audit-ask';
  readonly id: number;
  readonly by: string;
  readonly from: Cursor;
  readonly to: Cursor | null;
  readonly rows: number;
  readonly digest: number;
  /** Origins of the asker's rows. The answer tells what its sender has seen of them. */
  readonly origins: readonly OriginId[];
}

export interface AuditRow extends Cursor {
  /** Index of its origin in the message's `origins`; past the end where the sender does not tell it. */
  readonly at: number;
  readonly seq: number;
  readonly term: number;
  readonly timeline: number;
  readonly stamp: number;
  /** A hash of the value and of everything else that is equal on all replicas. */
  readonly hash: number;
  /** Not a tombstone. */
  readonly live: boolean;
}

/** Responds to `audit-ask` where the runs differ: the sender's rows, and what it had seen when it read them. */
export interface AuditRowsMessage {
  readonly kind: 'audit-rows';
  /** Unused. It keeps the position of the next field. */
  readonly seenStampS?: number;
  /** What the sender had seen of all logs. */
  readonly allSeen?: readonly OriginRanges[];
  readonly id: number;
  readonly by: string;
  readonly origins: readonly OriginSeen[];
  readonly rows: readonly AuditRow[];
}

/** Responds to `audit-ask` where the runs are equal. */
export interface AuditSameMessage {
  readonly kind: 'audit-same';
  readonly id: number;
}

/** The sender found a divergence in this run, and asks the receiver to audit it from its side. */
export interface AuditHintMessage {
  readonly kind: 'audit-hint';
  readonly by: string;
  readonly from: Cursor;
}
