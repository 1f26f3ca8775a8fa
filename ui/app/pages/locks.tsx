import { useState } from 'preact/hooks';
import type { HeldSession, KeyEntry } from '../consul.ts';
import { ask, useLive, wholeCatalogMs, type Answer } from '../live.ts';
import { Link } from '../parts/link.tsx';
import { List } from '../parts/list.tsx';
import { Loaded, Trouble } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { token } from '../token.ts';

export function LocksPage() {
  const sessions = useLive<readonly HeldSession[]>('/v1/grapevine/locks', wholeCatalogMs);
  const [allKeys, setAllKeys] = useState<Answer>();
  const readAllKeys = async (): Promise<void> => {
    const answer = await ask('/v1/kv/?recurse', { secret: token.get() });
    setAllKeys(
      !answer.ok && answer.problem.status === 404 ? { ok: true, body: [], index: '', length: 0 } : answer,
    );
  };
  const locked =
    allKeys?.ok === true ? (allKeys.body as readonly KeyEntry[]).filter(({ Session }) => Session) : undefined;
  return (
    <>
      <h2>Locks and sessions</h2>
      {sessions.value?.some(isIncomplete) === true && (
        <div class="notice">
          Some keys are in passthrough. The gateways have no copy of them, so their locks are{' '}
          {locked === undefined ? 'not listed.' : 'listed as they were when you read all keys.'}
          <p class="row">
            <button type="button" onClick={() => void readAllKeys()}>
              Read all keys from Consul
            </button>
          </p>
        </div>
      )}
      {allKeys?.ok === false && <Trouble problem={allKeys.problem} />}
      <Loaded of={sessions}>
        {(all) => <Sessions all={all.map((session) => withLocks(session, locked))} />}
      </Loaded>
    </>
  );
}

const isIncomplete = ({ KeysComplete }: HeldSession): boolean => KeysComplete === false;

/** Completes the keys of a session from a list of all locked keys. */
function withLocks(session: HeldSession, locked: readonly KeyEntry[] | undefined): HeldSession {
  if (locked === undefined || !isIncomplete(session)) return session;
  const held = locked.filter(({ Session }) => Session === session.Session).map(({ Key }) => Key);
  return { ...session, Keys: [...new Set([...session.Keys, ...held])], KeysComplete: true };
}

function Sessions({ all }: { readonly all: readonly HeldSession[] }) {
  return (
    <List
      label="Sessions"
      rows={all.toSorted((a, b) => b.Keys.length - a.Keys.length)}
      keyOf={({ Session }) => Session}
      empty="No sessions, so no locks"
      columns={[
        { title: 'Holds', cell: (session) => <HeldKeys session={session} /> },
        {
          title: 'Session',
          cell: ({ Name, Session }) => (
            <>
              {visible(Name)} <code>{Session}</code>
            </>
          ),
        },
        {
          title: 'Node',
          cell: ({ Node }) => <Link to={{ page: 'nodes', name: Node }}>{visible(Node)}</Link>,
        },
        { title: 'TTL', cell: ({ TTL }) => TTL || 'none' },
        {
          title: 'When it ends',
          cell: ({ Behavior }) => (Behavior === 'delete' ? 'keys are deleted' : 'locks are released'),
        },
      ]}
    />
  );
}

function HeldKeys({ session }: { readonly session: HeldSession }) {
  if (session.Keys.length === 0)
    return <span class="hint">{isIncomplete(session) ? 'not known' : 'nothing'}</span>;
  return session.Keys.map((key) => (
    <div key={key}>
      <Link to={{ page: 'keys', name: key }}>{visible(key)}</Link>
    </div>
  ));
}
