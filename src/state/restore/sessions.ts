import type { Steps } from '../../kernel/steps.ts';
import { getNode } from '../catalog/catalog.ts';
import { Kind } from '../kinds.ts';
import { rowsInPages } from '../scan-rows.ts';
import { sessionValue } from '../sessions/health.ts';
import { destroySession, getSession, updateSessionChecks } from '../sessions/sessions.ts';
import type { ReadView } from '../store.ts';
import { encodeValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';
import type { RestorePart } from './parts.ts';

/**
 * Each session has one writer, also in a restore:
 *
 * - A live session stays with its owner, who ends it if the archive lacks it. Its locks then get their lock-delay.
 * - An ended session is brought back by its owner in the archive or, if that one has no part, by the owner of the root zone.
 *   This follows from the archive alone, so owners cannot disagree.
 */
export function* restoreSessions(
  scopeNow: () => WriteScope,
  archive: ReadView,
  part: RestorePart | undefined,
  counts: Record<'written' | 'deleted', number>,
): Steps<void> {
  for (const { key } of rowsInPages(scopeNow().view, Kind.session)) {
    yield;
    const existing = getSession(scopeNow().view, key);
    if (existing === undefined || !scopeNow().isOwn(existing) || getSession(archive, key) !== undefined)
      continue;
    destroySession(scopeNow(), key);
    counts.deleted += 1;
  }
  const writers = new Map(archive.origins().map(({ ref, nodeId }) => [ref, nodeId]));
  for (const row of rowsInPages(archive, Kind.session)) {
    yield;
    const scope = scopeNow();
    if (row.value === null || getSession(scope.view, row.key) !== undefined) continue;
    // Without the name of a group, a session belongs to whoever writes it.
    const { groupId, ...session } = sessionValue(row);
    const formerId = groupId ?? writers.get(row.origin) ?? '';
    if (part && part.ownerId !== (part.owners.includes(formerId) ? formerId : part.owners[0])) continue;
    if (getNode(scope.view, session.node) === undefined) continue;
    scope.put(Kind.session, row.key, encodeValue(session), row.ix);
    updateSessionChecks(scope, session);
    counts.written += 1;
  }
}
