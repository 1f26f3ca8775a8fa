import type { OriginId } from '../../crdt/log-entry.ts';
import { hasSeq, type SeqRanges } from '../../crdt/seq-ranges.ts';
import { compareVersions, type Version } from '../../crdt/version.ts';
import { deletionsWin, isReplicated, Kind } from '../../state/kinds.ts';
import type { DottedRecord, Page } from '../../replication/log.ts';
import type { Row } from '../../state/store.ts';
import type { ReplicaCore } from '../replica/replica-core.ts';
import { lostRowsTest } from './damage.ts';

/**
 * The rows of another replica's page that may be taken over. Left out are those whose entries were seen here and that
 * are gone: they were deleted, and the tombstone was collected. A row that is gone although no tombstone of its time
 * was collected was lost here, and comes back.
 */
export function joinableRows(core: ReplicaCore, page: Page): readonly DottedRecord[] {
  const { origins, store } = core;
  const isLost = core.lostDots === undefined ? undefined : lostRowsTest(store);
  return page.rows.filter((row) => {
    const origin = origins.get(row.origin);
    // This database is a restored backup. The row is fetched once this gateway has a new origin.
    if (origin === origins.own && row.seq > origins.headSeq) return false;
    // Grants are never deleted, so a missing one was lost.
    if (row.kind === Kind.zone || row.stamp >= origins.collectedBelow || isLost?.(row) === true) return true;
    // Without known damage, a revoked token stays revoked whatever the peer says.
    if (page.hasSeenCollected === true && (isLost !== undefined || !deletionsWin(row.kind))) return true;
    const stored = store.get(row.kind as Kind, row.key);
    // A tombstone here may be older than the row, and the one that deleted the row may be gone.
    if (stored !== undefined && stored.value !== null && !beginsAnew(stored, row)) return true;
    return origin === undefined || !hasSeq(origins.seenOf(origin), row.seq);
  });
}

/**
 * The rows here that a page lacks although its reader had seen their entries: they were deleted, and the tombstone was
 * collected. Grants are never among them, and a tombstone only if the register has begun anew.
 */
export function missingFrom(
  core: ReplicaCore,
  page: Page,
  context: ReadonlyMap<OriginId, SeqRanges>,
): readonly Row[] {
  const { collectedBelow = 0 } = page;
  const there = new Map(page.rows.map((row) => [`${row.kind}:${row.key}`, row]));
  const missing: Row[] = [];
  for (const kind of core.store.kinds()) {
    if (!isReplicated(kind) || kind === Kind.zone || kind < page.from.kind) continue;
    if (page.to !== undefined && kind > page.to.kind) continue;
    const from = kind === page.from.kind ? page.from.key : '';
    const to = kind === page.to?.kind ? page.to.key : undefined;
    for (const row of core.store.range(kind, from, to)) {
      const theirs = there.get(`${kind}:${row.key}`);
      const isGone = theirs === undefined ? row.value !== null : beginsAnew(theirs, row);
      if (!isGone || row.stamp >= collectedBelow) continue;
      const origin = core.origins.ofRow(row);
      if (origin !== undefined && hasSeq(context.get(origin.id) ?? [], row.seq)) missing.push(row);
    }
  }
  return missing;
}

/**
 * A register that is written after its tombstone was collected can get a lower version than it had, as when a removed host is
 * registered as an external node.
 */
function beginsAnew(later: Version, earlier: Version): boolean {
  return later.stamp > earlier.stamp && compareVersions(later, earlier) < 0;
}
