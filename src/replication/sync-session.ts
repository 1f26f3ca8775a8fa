import type { OriginId } from '../crdt/log-entry.ts';
import type { SeqRanges } from '../crdt/seq-ranges.ts';
import type { OriginRanges } from './message-parts.ts';
import { PullPace } from './pull-pace.ts';
import type { StateTransfer } from './state-transfer.ts';

/** A request for missing entries that was not answered yet. */
export interface Pull {
  readonly items: readonly OriginRanges[];
  dueMs: number;
  tries: number;
}

/** What was seen here when a sync began. The peer's vector leaves out what equals it, and more may have come since. */
export interface Opening {
  readonly digests: Uint8Array;
  readonly seen: ReadonlyMap<OriginId, SeqRanges>;
}

/**
 * A sync with one peer. Stages:
 * - `opening`: the peer was sent the digests of what is seen here;
 * - `pulling`: missing entries are fetched;
 * - `transferring`: whole state is fetched.
 */
export interface Session {
  readonly id: number;
  readonly peerId: string;
  /** The member that brought the news into this region, where a hint named it. */
  readonly root: string | undefined;
  readonly opening: Opening;
  /** When the neighbours were last told that this session fetches a backlog from another region. */
  announcedMs?: number;
  /** The probe that was sent since the last page came: see `Sync`. */
  probe?: { readonly id: number; readonly sinceMs: number; isAnswered: boolean } | undefined;
  stage: 'opening' | 'pulling' | 'transferring';
  /** While opening or transferring: when the request is repeated, or the session has failed. */
  dueMs: number;
  tries: number;
  /** Origins of which entries are fetched. */
  readonly origins: Set<OriginId>;
  /** Missing entries that were not asked for yet. */
  queue: OriginRanges[];
  readonly pulls: Map<number, Pull>;
  readonly pace: PullPace;
  transfer: StateTransfer | undefined;
  /** New entries so far. */
  fetched: number;
  /** Going by its vector, the peer lacks entries that are here. */
  peerLacks: boolean;
}

export function newSession(
  id: number,
  peerId: string,
  root: string | undefined,
  opening: Opening,
  nowMs: number,
): Session {
  return {
    id,
    peerId,
    root,
    opening,
    stage: 'opening',
    dueMs: nowMs,
    tries: 0,
    pace: new PullPace(),
    origins: new Set(),
    queue: [],
    pulls: new Map(),
    transfer: undefined,
    fetched: 0,
    peerLacks: false,
  };
}
