import type { LogEntry } from '../crdt/log-entry.ts';
import { isCatalog, Kind } from './kinds.ts';

/** A key among these is a held lock. */
const ofSessions: ReadonlySet<number> = new Set([
  Kind.session,
  Kind.kv,
  Kind.groupLockDelay,
  Kind.groupLockIntent,
]);

/** Log entries wait only behind those of their own class, on a link and at the receiver. That of ordinary keys has no name. */
export function classOf({ records }: Pick<LogEntry, 'records'>): '' | 'catalog' | 'sessions' | 'permissions' {
  let name: ReturnType<typeof classOf> = '';
  for (const { kind, ix } of records) {
    if (kind === Kind.kv && ix === null) continue;
    if (isCatalog(kind) || kind === Kind.copiedService) name ||= 'catalog';
    else if (ofSessions.has(kind)) name = 'sessions';
    else return 'permissions';
  }
  return name;
}
