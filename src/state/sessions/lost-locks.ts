import { Kind } from '../kinds.ts';
import type { WriteScope } from '../write-scope.ts';
import type { Zones } from '../zones/zones.ts';

/**
 * To be called before the locks of a live session are freed. Writes one register of the kind `lostLock` for each zone: see
 * `src/node/sessions/lost-locks.ts`. Its key is the session's id, followed by the zone's prefix. It has the zone's term.
 */
export function recordLostLocks(scope: WriteScope, zones: Zones, session: string): void {
  const { view } = scope;
  const keys = view
    .keysByIndex(Kind.kv, session)
    .filter((key) => scope.mayWrite(Kind.kv, key) && view.get(Kind.kv, key)?.value);
  for (const { prefix, term } of new Set(keys.flatMap((key) => zones.ofKey(key)?.value ?? []))) {
    const register = session + prefix;
    const existing = view.get(Kind.lostLock, register);
    if (!existing?.value || existing.term < term)
      scope.putWithTerm(Kind.lostLock, register, Uint8Array.of(1), term);
  }
}
