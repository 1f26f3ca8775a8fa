/** Bounds and paces of replication. `npm run bench -- large` shows what they come to. */
export interface ReplicationLimits {
  /** The time between two reads of a table index. It is the lag that is shown while nothing changes. */
  readonly tickMs: number;
  /**
   * The shortest wait of a watch. Some versions of Consul cut responses after 30 s, and wait up to a sixteenth longer than they
   * are asked to.
   */
  readonly waitMs: number;
  /** The least time between two looks at a part. Several changes within it are read at once. */
  readonly restMs: number;
  /** The rest of a part that the gateways' own writes keep waking. A direct write to that part waits this long. */
  readonly ownRestMs: number;
  /** How soon a part is read again after a response that did not show everything. */
  readonly doubtMs: number;
  /** What polling may read in a second for each table, and what a single part that changes all the time may read. */
  readonly pollBytesPerSecond: number;
  /** The same for a scan. */
  readonly scanBytesPerSecond: number;
  /** The rate at which parts are compared whole although no index has moved. */
  readonly scrubBytesPerSecond: number;
  /** What the values of a planned leaf should come to. Consul builds each response whole in memory. */
  readonly leafBytesAim: number;
  readonly leafNamesMax: number;
  /** A larger leaf is divided into branches, so that a change does not cost all of its values. */
  readonly branchBytesMax: number;
  readonly batchRecordsMax: number;
  readonly batchBytesMax: number;
  /** Time between two checks whether Consul is the same cluster. */
  readonly identityMs: number;
  /** A Consul that takes longer to return a table index is asked less often. */
  readonly sourceLatencyMsMax: number;
}

export const defaultReplicationLimits: ReplicationLimits = {
  tickMs: 500,
  waitMs: 25_000,
  restMs: 75,
  ownRestMs: 1000,
  doubtMs: 2000,
  pollBytesPerSecond: 2_000_000,
  scanBytesPerSecond: 300_000,
  scrubBytesPerSecond: 20_000,
  leafBytesAim: 1024 * 1024,
  leafNamesMax: 1024,
  branchBytesMax: 128 * 1024,
  batchRecordsMax: 128,
  batchBytesMax: 512 * 1024,
  identityMs: 15_000,
  sourceLatencyMsMax: 1000,
};

/** With a longer rest, a large service that changes all the time would turn the gates for lag red. */
const restMsMax = 2000;

/** How long a part rests after a look that has read this many bytes. */
export function restAfter(bytes: number, { restMs, pollBytesPerSecond }: ReplicationLimits): number {
  return Math.max(restMs, Math.min(restMsMax, (1000 * bytes) / pollBytesPerSecond));
}
