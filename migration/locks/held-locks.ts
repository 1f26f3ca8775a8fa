import { Kind } from '../../src/state/kinds.ts';
import { sessionValue } from '../../src/state/sessions/health.ts';
import { getSession } from '../../src/state/sessions/sessions.ts';
import type { ReadView } from '../../src/state/store.ts';
import type { PartContext } from '../ports/parts.ts';

/** Locks are restored at Consul in transactions. In base64, with 60 operations beside it, a longer value fits in none. */
export const lockedBytesMax = 370 * 1024;

/** A key whose lock a session holds. */
export interface HeldLock {
  readonly key: string;
  readonly session: string;
}

/** The keys below a prefix whose lock a session holds, as a replica has them. */
export function locksBelow(view: ReadView, prefix: string): readonly HeldLock[] {
  const locks: HeldLock[] = [];
  for (const { key, value, ix } of view.indexed(Kind.kv)) {
    if (value !== null && ix !== null && ix !== '' && key.startsWith(prefix))
      locks.push({ key, session: ix });
  }
  return locks;
}

/** The locks that a step of a prefix moves. Rules below the prefix are not part of it. */
export function locksOfRule(
  { gateway, phases }: Pick<PartContext, 'gateway' | 'phases'>,
  prefix: string,
): readonly HeldLock[] {
  return locksBelow(gateway.view, prefix).filter(
    ({ key }) => (phases.ofKey(key)?.prefix.length ?? 0) <= prefix.length,
  );
}

/** Whether the session is the twin of a session at Consul, and so ends when Consul's session ends. */
export function isAtSource(view: ReadView, session: string): boolean {
  const row = getSession(view, session);
  return row !== undefined && sessionValue(row).paired === true;
}

/** Whether the session has ended. The owner of a key that it holds releases the lock a moment later. */
export function hasEnded(view: ReadView, session: string): boolean {
  return view.get(Kind.session, session)?.value === null;
}
