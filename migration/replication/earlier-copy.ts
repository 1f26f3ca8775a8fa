import { defaultSourceTerm } from '../../src/state/migration/mirror.ts';
import { sourceIndexOf } from '../../src/state/migration/source-index.ts';
import type { Row } from '../../src/state/store.ts';
import type { Zones } from '../../src/state/zones/zones.ts';

/**
 * Whether this migration has copied a row from Consul under an earlier term, such as before a cutover that was rolled back. If
 * Consul still has the same index and content, the row stays as it is, so that a rollback does not store everything again.
 *
 * Such a row loses against any later term, also against something older that arrives late:
 *
 *     term 1   index 20   "b"    the copy, which stays after the rollback
 *     term 2              "c"    a write during the cutover that never reached Consul
 *     term 3   index 10   none   a relay that was read before the cutover, and stored after the rollback
 *
 * So the copier reads again every entry that anything else has replaced (`unchecked`), and the next copier compares everything.
 */
export function isEarlierCopy(zones: Zones, row: Row, now: Pick<Row, 'term' | 'timeline'>): boolean {
  return (
    row.term > defaultSourceTerm &&
    row.term < now.term &&
    row.timeline === now.timeline &&
    sourceIndexOf(zones, row) !== undefined
  );
}
