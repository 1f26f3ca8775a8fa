import { Kind } from '../kinds.ts';
import type { WriteScope } from '../write-scope.ts';
import type { Zones } from '../zones/zones.ts';

/**
 * To be called before the locks of a live session are freed. Writes a register of the kind `lostLock` for each: see
 * `src/node/sessions/lost-locks.ts`. It has the key of an intent, and the term of the lock's zone. Returns false if some did not fit.
 */
export function recordLostLocks(scope: WriteScope, zones: Zones, session: string): boolean {
  const { view } = scope;
  for (const key of view.keysByIndex(Kind.kv, session)) {
    if (!scope.mayWrite(Kind.kv, key) || !view.get(Kind.kv, key)?.value) continue;
    const term = zones.ofKey(key)?.value.term ?? 0;
    const existing = view.get(Kind.lostLock, session + key);
    if (existing?.value && existing.term >= term) continue;
    if (scope.isFull) return false;
    scope.putWithTerm(Kind.lostLock, session + key, Uint8Array.of(1), term);
  }
  return true;
}
