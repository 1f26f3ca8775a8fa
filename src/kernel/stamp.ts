import type { Brand } from './brand.ts';

/** A hybrid clock reading: microseconds since the epoch, always a safe integer (until the year 2255). */
export type Stamp = Brand<number, 'Stamp'>;

/**
 * What one gateway shows as X-Consul-Index and ModifyIndex. Same scale as a `Stamp`, but it belongs to the
 * gateway that responds: never compare indexes of two gateways, or an index with Consul's.
 */
export type GatewayIndex = Brand<number, 'GatewayIndex'>;

/**
 * Versions of one key are at least this far apart, so that they differ in 14 digits: clients in Lua have no more, and
 * write with `?cas=`.
 */
export const versionSpacing = 100;

/**
 * The next reading of the hybrid clock: above `highest`, and not behind the wall clock (Kulkarni et al., 2014). Stamps
 * are even and fresh indexes (`freshIndex`) odd: `?cas=` accepts both kinds, and must never take one version for another.
 */
export function nextStamp(highest: number, nowUs: number): Stamp {
  const least = Math.max(highest + 1, nowUs);
  return (least % 2 === 0 ? least : least + 1) as Stamp;
}

/** The servers of a group have the index suffixes below `seatSuffixCount`, each its own. Other gateways share the rest. */
export const [seatSuffixCount, suffixCount] = [5, 10];

/**
 * The index under which a gateway shows a change whose stamp it cannot show, because clients have already seen a higher index. So
 * the indexes that a gateway shows only rise. Its last digits are the gateway's *index suffix* (`index % 20 === 2 * indexSuffix +
 * 1`), so two servers of a group never give one index to different versions of a key.
 */
export function freshIndex(highestShown: number, nowUs: number, indexSuffix: number): GatewayIndex {
  const least = Math.max(highestShown + 1, nowUs);
  const period = 2 * suffixCount;
  return (least + ((period + 2 * indexSuffix + 1 - (least % period)) % period)) as GatewayIndex;
}

/** The index suffix of the gateway that made a fresh index. */
export function suffixOfIndex(index: number): number {
  return ((index % (2 * suffixCount)) - 1) / 2;
}

/** A time in 2005, in microseconds. Lower indexes are those of Consul, copied. */
export const readingMin = 2 ** 50;

/** Whether `freshIndex` made this index. */
export function isFreshIndex(index: bigint): boolean {
  return index > readingMin && index % 2n === 1n;
}
