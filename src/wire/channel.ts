/**
 * How a message travels. A `packet` may be lost, duplicated and reordered. Messages of a `stream` arrive in order while
 * its connection lasts; those under way when it breaks are lost.
 */
export type Channel = 'packet' | 'stream';

/** Messages from this size on always use the bulk stream, so that others do not wait behind them. */
export const bulkBytesMin = 256 * 1024;
