import type { SourceSettings } from '../ports/gateway-port.ts';
import { ownLanes } from '../consul/proxy/source-proxy.ts';

/** Bounds and paces of the tail. Values that were not measured are marked as guesses. */
export interface TailLimits {
  /** Blocking queries at once. */
  readonly waitingMax: number;

  /**
   * How long a blocking query waits. After that the leaf is compared in any case. Some versions of Consul cut responses after 30
   * s, and wait up to a sixteenth longer than they are asked to.
   */
  readonly waitMs: number;
  /** What the values of a leaf should come to. Consul builds each response whole in memory. */
  readonly leafBytesAim: number;
  readonly leafNamesMax: number;
  /** Leaves are not joined while they have more rows here, tombstones included: a comparison looks at all of them at once. */
  readonly joinedRowsMax: number;
  /** The least time between two lists of a leaf. Several changes within it are seen at once. Guess. */
  readonly hotMinMs: number;
  /** The least time between two looks at a leaf without a blocking query. With many keys it is longer. Guess. */
  readonly coldPollMs: number;
  /** What lists may add up to in a second while everything changes all the time. Consul builds every response anew. Guess. */
  readonly bytesPerSecondMax: number;
  /** Leaves that are listed at once for an initial copy or a step. */
  readonly listsAtOnce: number;
  /** Leaves without a blocking query that are compared at once after a change. Each takes a few megabytes. Guess. */
  readonly changedAtOnce: number;
  readonly batchRecordsMax: number;
  readonly batchBytesMax: number;
  /** Time between two writes of the canary. */
  readonly canaryMs: number;
  /** Time between two looks whether Consul is the same cluster. */
  readonly identityMs: number;
  /** A Consul that takes longer to answer is asked less often. */
  readonly sourceLatencyMsMax: number;
  /** The least time between two readings of the catalog. */
  readonly catalogMinMs: number;
  readonly tickMs: number;
}

export const defaultTailLimits: TailLimits = {
  waitingMax: 48,
  waitMs: 25_000,
  leafBytesAim: 1024 * 1024,
  leafNamesMax: 4096,
  joinedRowsMax: 4096,
  hotMinMs: 75,
  coldPollMs: 1000,
  bytesPerSecondMax: 45_000_000,
  listsAtOnce: 6,
  changedAtOnce: 64,
  batchRecordsMax: 128,
  batchBytesMax: 512 * 1024,
  canaryMs: 5000,
  identityMs: 15_000,
  sourceLatencyMsMax: 1000,
  catalogMinMs: 250,
  tickMs: 500,
};

/** The maximum number of blocking queries. Consul allows one client address 200 connections by default. */
const waitingCeiling = 52;

export function limitsOf({ connectionsMax }: SourceSettings): TailLimits {
  const { short, waiting } = ownLanes(connectionsMax);
  return {
    ...defaultTailLimits,
    // One connection is left for the list of sessions.
    waitingMax: Math.min(waitingCeiling, waiting - 1),
    listsAtOnce: Math.max(1, Math.min(defaultTailLimits.listsAtOnce, short - 1)),
  };
}
