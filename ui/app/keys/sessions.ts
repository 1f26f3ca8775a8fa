import type { HeldSession, KeyEntry } from '../consul.ts';
import { ask, useLive, wholeCatalogMs, type Live } from '../live.ts';
import { shownDatacenter } from '../place.ts';
import { token, useStateOfToken } from '../token.ts';

export const isIncomplete = ({ KeysComplete }: HeldSession): boolean => KeysComplete === false;

type ListedSession = Omit<HeldSession, 'Session' | 'Keys'> & { readonly ID: string };

/** Another datacenter may be Consul's, which lists its sessions without their keys. */
function useHolders(): Live<readonly HeldSession[]> {
  const isOtherDatacenter = shownDatacenter() !== '';
  const own = useLive<readonly HeldSession[]>(
    isOtherDatacenter ? undefined : '/v1/grapevine/locks',
    wholeCatalogMs,
  );
  const { value, problem } = useLive<readonly ListedSession[] | null>(
    isOtherDatacenter ? '/v1/session/list' : undefined,
    wholeCatalogMs,
  );
  if (!isOtherDatacenter) return own;
  const held = (value ?? []).map((each) => ({ ...each, Session: each.ID, Keys: [], KeysComplete: false }));
  return { value: value === undefined ? undefined : held, problem };
}

/** Why the locks of a session are not known, and who knows them. */
export function unlistedLocks(): { readonly why: string; readonly label: string } {
  return shownDatacenter() === ''
    ? {
        why: 'Some keys are in passthrough, and the gateways have no copy of them',
        label: 'Read all keys from Consul',
      }
    : { why: 'Another datacenter names its locks only in a list of all keys', label: 'Read all keys' };
}

/** The sessions with their keys. Locks on keys in `passthrough` or in another datacenter are known only after `readAllKeys`. */
export function useSessions() {
  const live = useHolders();
  const [locked, setLocked] = useStateOfToken<Live<readonly KeyEntry[]>>();
  const readAllKeys = async (): Promise<void> => {
    const answer = await ask('/v1/kv/?recurse', { secret: token.get() });
    if (answer.ok)
      setLocked({ value: (answer.body as readonly KeyEntry[]).filter(({ Session }) => Session) });
    else setLocked(answer.problem.status === 404 ? { value: [] } : { problem: answer.problem });
  };
  return {
    sessions: { ...live, value: live.value?.map((session) => withLocks(session, locked?.value)) },
    hasUnlisted: live.value?.some(isIncomplete) === true,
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
