import type { HeldSession, KeyEntry } from '../consul.ts';
import { ask, useLive, wholeCatalogMs, type Live } from '../live.ts';
import { token, useStateOfToken } from '../token.ts';

export const isIncomplete = ({ KeysComplete }: HeldSession): boolean => KeysComplete === false;

/** The sessions with their keys. Locks on keys in `passthrough` are known only after `readAllKeys`. */
export function useSessions() {
  const live = useLive<readonly HeldSession[]>('/v1/grapevine/locks', wholeCatalogMs);
  const [locked, setLocked] = useStateOfToken<Live<readonly KeyEntry[]>>();
  const readAllKeys = async (): Promise<void> => {
    const answer = await ask('/v1/kv/?recurse', { secret: token.get() });
    if (answer.ok)
      setLocked({ value: (answer.body as readonly KeyEntry[]).filter(({ Session }) => Session) });
    else setLocked(answer.problem.status === 404 ? { value: [] } : { problem: answer.problem });
  };
  return {
    sessions: { ...live, value: live.value?.map((session) => withLocks(session, locked?.value)) },
    hasPassthrough: live.value?.some(isIncomplete) === true,
    locked,
    readAllKeys,
  };
}

/** Completes the keys of a session from a list of all locked keys. */
function withLocks(session: HeldSession, locked: readonly KeyEntry[] | undefined): HeldSession {
  if (locked === undefined || !isIncomplete(session)) return session;
  const held = locked.filter(({ Session }) => Session === session.Session).map(({ Key }) => Key);
  return { ...session, Keys: [...new Set([...session.Keys, ...held])], KeysComplete: true };
}
