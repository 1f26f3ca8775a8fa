import { useState } from 'preact/hooks';
import type { HeldSession } from '../consul.ts';
import { EndSession } from '../keys/end-session.tsx';
import { isIncomplete, unlistedLocks, useSessions } from '../keys/sessions.ts';
import { Link } from '../parts/link.tsx';
import { List, Search } from '../parts/list.tsx';
import { Loaded, Trouble } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { useParameter } from '../place.ts';
import { usePermissions, useGatewayFacts } from '../permissions.ts';

export function LocksPage() {
  const { sessions, hasUnlisted, locked, readAllKeys } = useSessions();
  const [search, setSearch] = useParameter('filter');
  const [ending, setEnding] = useState<string>();
  return (
    <>
      <h2>Locks and sessions</h2>
      {hasUnlisted && (
        <div class="notice">
          {unlistedLocks().why}, so those locks are{' '}
          {locked?.value === undefined ? 'not listed.' : 'listed as they were when you read all keys.'}
          <p class="row">
            <button type="button" onClick={() => void readAllKeys()}>
              {unlistedLocks().label}
            </button>
          </p>
        </div>
      )}
      {locked?.problem !== undefined && <Trouble problem={locked.problem} />}
      <Search label="Search" value={search} onChange={setSearch} hint="A key, a session or a node" />
      <Loaded of={sessions}>{(all) => <Sessions all={all} search={search} onEnd={setEnding} />}</Loaded>
      {ending !== undefined && <EndSession id={ending} onClose={() => setEnding(undefined)} />}
    </>
  );
}

export function NodeSessions({ node }: { readonly node: string }) {
  const { sessions } = useSessions();
  const [ending, setEnding] = useState<string>();
  // During a migration, Consul knows gateways and some hosts by the second name.
  const names = new Set([node, `grapevine-${node}`].map((name) => name.toLowerCase()));
  const isOnNode = ({ Node }: HeldSession): boolean => names.has(Node.toLowerCase());
  return (
    <>
      <h3>Sessions</h3>
      <Loaded of={sessions}>
        {(all) => <Sessions all={all.filter(isOnNode)} search="" onEnd={setEnding} />}
      </Loaded>
      {ending !== undefined && <EndSession id={ending} onClose={() => setEnding(undefined)} />}
    </>
  );
}

function Sessions(props: {
  readonly all: readonly HeldSession[];
  readonly search: string;
  readonly onEnd: (id: string) => void;
}) {
  const { all, search, onEnd } = props;
  const { write } = useGatewayFacts();
  const matches = ({ Keys, Name, Session, Node }: HeldSession): boolean =>
    [...Keys, Name, Session, Node].some((text) => text.toLowerCase().includes(search.toLowerCase()));
  const rows = all.filter(matches).toSorted((a, b) => b.Keys.length - a.Keys.length);
  const mayEnd = usePermissions(
    'session',
    'write',
    rows.map(({ Node }) => Node),
  );
  return (
    <List
      label="Sessions"
      rows={rows}
      keyOf={({ Session }) => Session}
      empty={all.length === 0 ? 'No sessions, so no locks' : 'No session matches'}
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
        {
          title: 'Action',
          cell: ({ Session, Name, Node }) => (
            <button
              type="button"
              class="danger small"
              disabled={!write || mayEnd.get(Node) === false}
              aria-label={`End session ${visible(Name) || Session}`}
              onClick={() => onEnd(Session)}
            >
              End session
            </button>
          ),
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
      <Link to={{ page: 'keys', name: key, isValue: true }}>{visible(key)}</Link>
    </div>
  ));
}
