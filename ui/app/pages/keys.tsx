import { useState } from 'preact/hooks';
import { ask, useLive, type Live } from '../live.ts';
import { Link } from '../parts/link.tsx';
import { List, Search } from '../parts/list.tsx';
import { Loaded, Trouble } from '../parts/loaded.tsx';
import { visible } from '../parts/text.ts';
import { go } from '../place.ts';
import { useRights } from '../rights.ts';
import { token } from '../token.ts';
import { keyPath } from '../value.ts';

/** One level of the tree: the keys and folders directly below a prefix. */
export function KeysPage({ prefix }: { readonly prefix: string }) {
  const [search, setSearch] = useState('');
  const names = asEmpty(useLive<readonly string[]>(`${keyPath(prefix)}?keys&separator=/`));
  const wanted = search.toLowerCase();
  const shown = (name: string): string => name.slice(prefix.length);
  return (
    <>
      <KeyHeading name={prefix} />
      <NewKey prefix={prefix} />
      <Search label="Search here" value={search} onChange={setSearch} />
      <Loaded of={names}>
        {(all) => (
          <List
            label="Keys"
            rows={all.filter((name) => shown(name).toLowerCase().includes(wanted))}
            keyOf={(name) => name}
            empty={all.length === 0 ? 'No keys here' : 'Nothing here matches'}
            columns={[
              {
                title: 'Name',
                cell: (name) => (
                  <Link to={{ page: 'keys', name }}>{visible(shown(name) || '(the key itself)')}</Link>
                ),
              },
              {
                title: 'Kind',
                cell: (name) => <span class="hint">{name.endsWith('/') ? 'folder' : 'key'}</span>,
              },
            ]}
          />
        )}
      </Loaded>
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

function NewKey({ prefix }: { readonly prefix: string }) {
  const { write } = useRights();
  const [name, setName] = useState('');
  const [problem, setProblem] = useState<string>();
  if (!write) return null;
  const create = async (event: Event): Promise<void> => {
    event.preventDefault();
    const key = prefix + name;
    // With `cas=0` a key that exists is left as it is.
    const answer = await ask(`${keyPath(key)}?cas=0`, { secret: token.get(), method: 'PUT', body: '' });
    if (!answer.ok) setProblem(answer.problem.text);
    else if (answer.body === false) setProblem(`${key} exists already`);
    else go({ page: 'keys', name: key });
  };
  return (
    <form class="card row item" onSubmit={(event) => void create(event)}>
      <label class="grow">
        New key below {prefix === '' ? 'the root' : visible(prefix)}
        <input
          type="text"
          required
          value={name}
          autocomplete="off"
          spellcheck={false}
          onInput={(event) => setName(event.currentTarget.value)}
        />
      </label>
      <button type="submit">Create</button>
      {problem !== undefined && <Trouble problem={{ status: 0, text: problem }} />}
    </form>
  );
}
