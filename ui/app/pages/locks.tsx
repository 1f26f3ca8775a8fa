import type { HeldSession } from '../consul.ts';
import { useLive, wholeCatalogMs } from '../live.ts';
import { Link } from '../parts/link.tsx';
import { List } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';

export function LocksPage() {
  const sessions = useLive<readonly HeldSession[]>('/v1/grapevine/locks', wholeCatalogMs);
  return (
    <>
      <h2>Locks and sessions</h2>
      <Loaded of={sessions}>
        {(all) => (
          <List
            label="Sessions"
            rows={all.toSorted((a, b) => b.Keys.length - a.Keys.length)}
            keyOf={({ Session }) => Session}
            empty="No sessions, so no locks"
            columns={[
              {
                title: 'Holds',
                cell: ({ Keys }) =>
                  Keys.length === 0 ? (
                    <span class="hint">nothing</span>
                  ) : (
                    Keys.map((key) => (
                      <div key={key}>
                        <Link to={{ page: 'keys', name: key }}>{visible(key)}</Link>
                      </div>
                    ))
                  ),
              },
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
                title: 'At its end',
                cell: ({ Behavior }) => (Behavior === 'delete' ? 'keys are deleted' : 'locks are released'),
              },
            ]}
          />
        )}
      </Loaded>
    </>
  );
}
