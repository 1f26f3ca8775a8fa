import { prefixEnd } from '../../kernel/utf8-order.ts';
import { Kind } from '../kinds.ts';
import type { Row, RowView } from '../store.ts';
import { serfHealth } from './find-check.ts';
import { catalogKey, keySeparator } from './key.ts';
import { decodeValue, type CoordinateValue } from '../values.ts';

/** Dimensions of a Vivaldi coordinate in Serf. All nodes of a pool have the same. */
export const coordinateDimensions = 8;

/** The coordinate of a node before its first measurement (Serf's defaults). In seconds. */
export const coordinateOrigin = {
  vec: Array.from({ length: coordinateDimensions }, () => 0),
  error: 1.5,
  adjustment: 0,
  height: 1e-5,
} as const;

export type Coordinate = Pick<CoordinateValue, 'vec' | 'error' | 'adjustment' | 'height'>;

export function coordinateValue(row: Pick<Row, 'value'>): CoordinateValue {
  return decodeValue<CoordinateValue>(row.value as Uint8Array);
}

/** All coordinate rows of a node (one per network segment), tombstones included. */
export function coordinatesOfNode(view: RowView, node: string): readonly Row[] {
  const key = catalogKey(node);
  const inSegments = key + keySeparator;
  const plain = view.get(Kind.coordinate, key);
  return [
    ...(plain === undefined ? [] : [plain]),
    ...view.range(Kind.coordinate, inSegments, prefixEnd(inSegments)),
  ];
}

/** Coordinates of a node by network segment. The default segment is ''. */
export type CoordinateSet = ReadonlyMap<string, Coordinate>;

export function coordinateSet(view: RowView, node: string): CoordinateSet {
  const set = new Map<string, Coordinate>();
  for (const row of coordinatesOfNode(view, node)) {
    if (row.value === null) continue;
    const value = coordinateValue(row);
    set.set(value.segment, value);
  }
  return set;
}

/**
 * Estimated round-trip time between two nodes in seconds; infinite when it is unknown. Where a node is in exactly
 * one segment, that segment is compared (Consul 1.8.7: lib.CoordinateSet.Intersect).
 */
export function distanceSeconds(a: CoordinateSet, b: CoordinateSet): number {
  let segment = '';
  if (a.size === 1) segment = [...a.keys()][0] as string;
  if (b.size === 1) segment = [...b.keys()][0] as string;
  const from = a.get(segment);
  const to = b.get(segment);
  return from === undefined || to === undefined ? Number.POSITIVE_INFINITY : vivaldiSeconds(from, to);
}

/** Serf's estimate: Euclidean distance plus both heights, plus both adjustments unless that makes it negative. */
export function vivaldiSeconds(a: Coordinate, b: Coordinate): number {
  let sum = 0;
  for (let i = 0; i < a.vec.length; i++) sum += ((a.vec[i] ?? 0) - (b.vec[i] ?? 0)) ** 2;
  const raw = Math.sqrt(sum) + a.height + b.height;
  const adjusted = raw + a.adjustment + b.adjustment;
  // Serf counts whole nanoseconds.
  return Math.trunc((adjusted > 0 ? adjusted : raw) * 1e9) / 1e9;
}

/**
 * Sorts items by their estimated distance from a node. Items at equal distance keep their order, those at unknown
 * distance come last. Returns the list unchanged when the coordinate of `from` is unknown.
 */
export function sortedByDistance<T>(
  view: RowView,
  from: string,
  items: readonly T[],
  nodeOf: (item: T) => string,
): readonly T[] {
  const distanceOf = distancesFrom(view, from);
  if (distanceOf === undefined) return items;
  return nearestFirst(items.map((item) => ({ item, distance: distanceOf(nodeOf(item)) })));
}

/** Tells the distance of a node from this one. An agent is nearest to itself. Undefined: its coordinate is unknown. */
export function distancesFrom(view: RowView, from: string): ((node: string) => number) | undefined {
  const source = coordinateSet(view, from);
  if (source.size === 0) return undefined;
  const distances = new Map<string, number>();
  // Light agents borrow their gateway's coordinate, so it cannot tell an agent from the others at that gateway.
  if (serfHealth(view, from) !== undefined) distances.set(catalogKey(from), Number.NEGATIVE_INFINITY);
  return (node) => {
    const key = catalogKey(node);
    let distance = distances.get(key);
    if (distance === undefined) {
      distance = distanceSeconds(source, coordinateSet(view, node));
      distances.set(key, distance);
    }
    return distance;
  };
}

export function nearestFirst<T>(
  measured: readonly { readonly item: T; readonly distance: number }[],
): readonly T[] {
  return measured
    .toSorted((a, b) => (a.distance === b.distance ? 0 : a.distance - b.distance))
    .map(({ item }) => item);
}
