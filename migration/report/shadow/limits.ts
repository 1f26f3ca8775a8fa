/** Bounds and shares of shadow work, small beside what clients ask for. All of them are guesses. */
export const shadowLimits = {
  /** When a difference is looked at again, counted from the first look. */
  recheckDelaysMs: [1_000, 5_000, 30_000],
  /** Share of comparisons for which Consul is also compared with itself. */
  noisePercent: 1,
  /** Share of keys whose histories are checked for linearizability. */
  linearizablePercent: 1,
  concurrencyMax: 4,
  queueMax: 1_000,
  /** Differences that are looked at again at a time. Others are indeterminate at once. */
  openMax: 1_000,
  /** Differences of repeated reads that are looked at again at a time. */
  followedMax: 200,
  /** Changes whose arrival is recorded. */
  changesPerSecondMax: 1_000,
  persistEveryMs: 30_000,
  /**
   * How often the gateway records that it is ready to compare. After an hour without such a record, the report's window restarts.
   */
  noteListeningEveryMs: 600_000,
} as const;

/** The longest response of either side that is compared, without compression. */
export const unpackedBytesMax = 16 * 1024 * 1024;
