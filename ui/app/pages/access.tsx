import { useState } from 'preact/hooks';
import { Editor } from '../access/editor.tsx';
import { aclKinds, grantsOf, idOf, singular, type AclEntry, type AclKind } from '../access/entries.ts';
import { useLive } from '../live.ts';
import { Link } from '../parts/link.tsx';
import { List, Search } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { Tags } from '../parts/meta.tsx';
import { visible } from '../parts/text.ts';
import { go } from '../place.ts';
import { useMayWrite } from '../permissions.ts';

/** `name`: `tokens`, `policies` or `roles`, and below that an id or `new`. */
export function AccessPage({ name }: { readonly name: string }) {
  const [first, id = ''] = name.split('/');
  const kind = aclKinds.find((each) => each === first) ?? 'tokens';
  return (
    <>
      <h2>Access</h2>
      <nav aria-label="Access" class="pages item">
        {aclKinds.map((each) => (
          <Link key={each} to={{ page: 'access', name: each }} current={each === kind}>
            {each}
          </Link>
        ))}
      </nav>
      {id === '' ? <Entries kind={kind} /> : <Editor kind={kind} id={id === 'new' ? undefined : id} />}
    </>
  );
}

function Entries({ kind }: { readonly kind: AclKind }) {
  const write = useMayWrite('acl');
  const [search, setSearch] = useState('');
  const entries = useLive<readonly AclEntry[] | null>(`/v1/acl/${kind}`);
  // A datacenter without ACLs responds so.
  if (entries.problem?.status === 401) {
    return (
      <p class="card">
        This datacenter has no ACLs: everybody who reaches a gateway may read and write everything.
      </p>
    );
  }
  const matches = (entry: AclEntry): boolean =>
    [idOf(entry), entry.Name ?? '', entry.Description ?? '', ...grantsOf(entry)].some((text) =>
      text.toLowerCase().includes(search.toLowerCase()),
    );
  const link = (entry: AclEntry) => (
    <Link to={{ page: 'access', name: `${kind}/${idOf(entry)}` }}>{visible(entry.Name ?? idOf(entry))}</Link>
  );
  return (
    <Loaded of={entries}>
      {(all) => (
        <>
          {write && (
            <p class="item">
              <button type="button" class="main" onClick={() => go({ page: 'access', name: `${kind}/new` })}>
                New {singular[kind]}
              </button>
            </p>
          )}
          <Search label="Search" value={search} onChange={setSearch} />
          <List
            label={kind}
            rows={(all ?? []).filter(matches)}
            keyOf={idOf}
            empty={search === '' ? `No ${kind}` : `No ${singular[kind]} matches`}
            columns={[
              { title: kind === 'tokens' ? 'Accessor ID' : 'Name', cell: link },
              { title: 'Description', cell: ({ Description = '' }) => visible(Description) },
              kind === 'policies'
                ? {
                    title: 'Datacenters',
                    cell: ({ Datacenters }) => visible(Datacenters?.join(', ') || 'all'),
                  }
                : { title: 'Permissions from', cell: (entry) => <Tags of={grantsOf(entry)} /> },
            ]}
          />
        </>
      )}
    </Loaded>
  );
}
