import { isReplicated } from '../kinds.ts';
import { defaultSourceTerm } from './mirror.ts';
import { sourceTimelineOf } from '../catalog/own-node-version.ts';
import type { Row } from '../store.ts';
import { lends, type Zones } from '../zones/zones.ts';

/**
 * The ModifyIndex that Consul gave a row; undefined if Consul did not write it. The index is
 * meaningless if `Row.timeline` is below Consul's present timeline.
 */
export function sourceIndexOf(
  zones: Zones,
  row: Pick<Row, 'kind' | 'key' | 'term' | 'timeline' | 'stamp'>,
): number | undefined {
  if (row.stamp === 0 || !isReplicated(row.kind)) return undefined;
  if (row.term === defaultSourceTerm || sourceTimelineOf(row) !== undefined) return row.stamp;
  const grant = zones.ofRegister(row.kind, row.key)?.chain.find(({ term }) => term === row.term);
  return grant !== undefined && lends(grant, row.kind) ? row.stamp : undefined;
}
