import { useMemo, useState } from 'preact/hooks';
import { DeleteFolder } from '../keys/delete-folder.tsx';
import { HomeNotice, useHome } from '../keys/home.tsx';
import { NewKey } from '../keys/new-key.tsx';
import { useAnswer, useLive, type Live } from '../live.ts';
import { Link } from '../parts/link.tsx';
import { List, Search } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { shownDatacenter, useParameter } from '../place.ts';
import { useMay, useGatewayFacts } from '../permissions.ts';
import { keyPath } from '../value.ts';
import { RecentChanges } from '../keys/history.tsx';

/** One level of the tree: the keys and folders directly below a prefix. A search covers all levels. */
export function KeysPage({ prefix }: { readonly prefix: string }) {
  const [search, setSearch] = useParameter('filter');
  const [isCreating, setCreating] = useState(false);
  const [isDeleting, setDeleting] = useState(false);
  const { write } = useGatewayFacts();
  const mayDelete = useMay('key', 'write-prefix', prefix);
  // A token may be allowed only some names of a folder.
  const mayCreate = useMay('key', 'write', prefix + search);
  const mayCreateAny = useMay('key', 'write', prefix);
  const home = useHome(prefix);
  const names = asEmpty(useLive<readonly string[]>(`${keyPath(prefix)}?keys&separator=/`));
  // All names are read once, when a search begins: following them would read a large tree again after every write.
  const tree = asEmpty(useAnswer<readonly string[]>(search === '' ? undefined : `${keyPath(prefix)}?keys`));
  const deeper = useMemo(
    () => (tree.value ?? []).filter((name) => /\/./s.test(name.slice(prefix.length))),
    [tree.value, prefix],
  );
  const wanted = search.toLowerCase();
  const shown = (name: string): string => name.slice(prefix.length);
  return (
    <>
      <KeyHeading name={prefix} />
      {home && <HomeNotice name={prefix} home={home} />}
      {write && home === null && (
        <p class="row item">
          {mayCreate || mayCreateAny ? (
            <button type="button" class="main" aria-expanded={isCreating} onClick={() => setCreating(true)}>
              New key
            </button>
          ) : (
            <span class="hint">
              This token may not create keys here. If it may create a certain key, type that name into the
              search.
            </span>
          )}
          {prefix !== '' && mayDelete && (names.value?.length ?? 0) > 0 && (
            <button type="button" class="danger quiet" onClick={() => setDeleting(true)}>
              Delete folder
            </button>
          )}
        </p>
      )}
      {isCreating && (
        <NewKey prefix={prefix} firstName={mayCreateAny ? '' : search} onClose={() => setCreating(false)} />
      )}
      {isDeleting && <DeleteFolder prefix={prefix} onClose={() => setDeleting(false)} />}
      <Search
        label="Search here"
        value={search}
        onChange={setSearch}
        hint="A part of a name, in this folder and all below it"
      />
      <Loaded of={search !== '' && tree.value === undefined ? tree : names}>
        {(all) => (
          <List
            label="Keys"
            rows={[...all.toSorted(foldersFirst), ...deeper].filter((name) =>
              shown(name).toLowerCase().includes(wanted),
            )}
            keyOf={(name) => name}
            empty={all.length === 0 ? 'No keys here' : 'Nothing here matches'}
            columns={[
              {
                title: 'Name',
                cell: (name) => (
                  <Link to={{ page: 'keys', name, isValue: name === prefix }}>
                    {visible(shown(name) || '(the key itself)')}
                  </Link>
                ),
              },
              {
                title: 'Kind',
                cell: (name) => (
                  <span class="hint">{name.endsWith('/') && name !== prefix ? 'folder' : 'key'}</span>
                ),
              },
            ]}
          />
        )}
      </Loaded>
      {shownDatacenter() === '' && home === null && search === '' && <RecentChanges prefix={prefix} />}
    </>
  );
}

function foldersFirst(a: string, b: string): number {
  return Number(b.endsWith('/')) - Number(a.endsWith('/'));
}

/** Stands in place of a page whose buttons would act on another key or folder than the one that it names. */
export function UnreachableKey({ name }: { readonly name: string }) {
  return (
    <>
      <KeyHeading name="" />
      <p class="card">
        <code>{visible(name)}</code> cannot be opened: a part of it is empty, “.” or “..”, so its address
        leads to another key. Use <code>/v1/txn</code> for such a key.
      </p>
    </>
  );
}

/** Consul answers 404 for a prefix without keys. */
function asEmpty(live: Live<readonly string[]>): Live<readonly string[]> {
  return live.problem?.status === 404 ? { value: [] } : live;
}

/** The way from the root of the tree to a key, each step a link. */
export function KeyHeading({ name }: { readonly name: string }) {
  const folders = name.split('/').slice(0, -1);
  const last = name.slice(name.lastIndexOf('/') + 1);
  return (
    <h2>
      <Link to={{ page: 'keys', name: '' }}>Keys</Link>
      {folders.map((folder, depth) => {
        const path = `${folders.slice(0, depth + 1).join('/')}/`;
        return (
          <span key={path}>
            {' / '}
            <Link to={{ page: 'keys', name: path }}>{visible(folder)}</Link>
          </span>
        );
      })}
      {last !== '' && ` / ${visible(last)}`}
    </h2>
  );
}
