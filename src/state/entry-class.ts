import type { LogEntry, ReplicatedRecord } from '../crdt/log-entry.ts';
import { isCatalog, Kind } from './kinds.ts';
import { decodeKv, plainValueStart } from './values.ts';

/** A key among these belongs to a lock or a semaphore. */
const ofSessions: ReadonlySet<number> = new Set([
  Kind.session,
  Kind.kv,
  Kind.groupLockDelay,
  Kind.groupLockIntent,
  Kind.lostLock,
]);

/** Log entries wait only behind those of their own class, on a link and at the receiver. That of ordinary keys has no name. */
export function classOf({ records }: Pick<LogEntry, 'records'>): '' | 'catalog' | 'sessions' | 'permissions' {
  let name: ReturnType<typeof classOf> = '';
  for (const record of records) {
    const { kind } = record;
    if (kind === Kind.entryMark || (kind === Kind.kv && !isOfLock(record))) continue;
    if (isCatalog(kind) || kind === Kind.copiedService) name ||= 'catalog';
    else if (ofSessions.has(kind)) name = 'sessions';
    else return 'permissions';
  }
  return name;
}

/**
 * A held lock, a released one, or the key in which a semaphore lists its holders. The monitor of a semaphore reads all three, and
 * a lagging copy can serve it only if it has them (`lockDigest`).
 */
function isOfLock({ key, ix, value }: ReplicatedRecord): boolean {
  if (ix !== null || key.endsWith('/.lock')) return true;
  if (value === null || plainValueStart(value) > 0) return false;
  try {
    return decodeKv(value).lockIndex > 0;
  } catch {
    // A received record is checked only when it is merged.
    return false;
  }
}
