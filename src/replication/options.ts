import type { ReplicatedLog } from './log.ts';
import type { EntryBody } from './message-parts.ts';
import type { Self } from './topology.ts';

export interface ReplicationTiming {
  /** How often this gateway compares with a peer what both have seen. */
  readonly syncEveryMs: number;
  /** How often it compares a run of registers with a peer. */
  readonly auditEveryMs: number;
}

export const defaultTiming: ReplicationTiming = { syncEveryMs: 30_000, auditEveryMs: 60_000 };

export interface ReplicationOptions {
  readonly log: ReplicatedLog;
  readonly self: Self;
  /** From 0 up to, not including, 1. */
  readonly random: () => number;
  /** Entries of a class with a name are urgent: they pass a burst of other entries on a link. If omitted: none is. */
  readonly classOf?: (entry: EntryBody) => string;
  readonly timing?: Partial<ReplicationTiming>;
  /** Monotonic clock now. */
  readonly nowMs: number;
  /**
   * A clock reading above every stamp of earlier runs on this database. If omitted: no entries lost since are looked for.
   */
  readonly startStamp?: number;
  /** Whether this replica has ever had everything. Until then it syncs often, and serves no sync. If omitted: it has. */
  readonly isComplete?: () => boolean;
}
