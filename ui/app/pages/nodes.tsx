import { useState } from 'preact/hooks';
import type { WholeNode } from '../consul.ts';
import { useLive, wholeCatalogMs } from '../live.ts';
import { CheckList, countsOf, Health } from '../parts/health.tsx';
import { Link } from '../parts/link.tsx';
import { List, Search } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { MetaList, Tags } from '../parts/meta.tsx';
import { visible } from '../parts/text.ts';

export function NodesPage() {
  const [search, setSearch] = useState('');
  const nodes = useLive<readonly WholeNode[]>('/v1/internal/ui/nodes', wholeCatalogMs);
  const wanted = search.toLowerCase();
  const matches = ({ Node, Address }: WholeNode): boolean =>
    Node.toLowerCase().includes(wanted) || Address.includes(wanted);
  return (
    <>
      <h2>Nodes</h2>
      <Search label="Search" value={search} onChange={setSearch} hint="A name or an address" />
      <Loaded of={nodes}>
        {(all) => (
          <List
            label="Nodes"
            rows={all.filter(matches)}
            keyOf={({ Node }) => Node}
            empty={all.length === 0 ? 'No nodes' : 'No node matches'}
            columns={[
              {
                title: 'Node',
                cell: ({ Node }) => <Link to={{ page: 'nodes', name: Node }}>{visible(Node)}</Link>,
              },
              { title: 'Address', cell: ({ Address }) => <code>{visible(Address)}</code> },
              { title: 'Health', cell: ({ Checks }) => <Health counts={countsOf(Checks)} /> },
              { title: 'Services', cell: ({ Services }) => Services.length },
            ]}
          />
        )}
      </Loaded>
    </>
  );
}

export function NodePage({ name }: { readonly name: string }) {
  const node = useLive<WholeNode>(`/v1/internal/ui/node/${encodeURIComponent(name)}`);
  return (
    <>
      <h2>
        <Link to={{ page: 'nodes', name: '' }}>Nodes</Link> / {visible(name)}
      </h2>
      <Loaded of={node}>
        {({ Address, Meta, Services, Checks }) => (
          <>
            <article class="card item">
              <p>
                <code>{visible(Address)}</code> <Health counts={countsOf(Checks)} />
              </p>
              <MetaList of={Meta} />
              <CheckList checks={Checks} />
            </article>
            <h3>Services</h3>
            <List
              label="Services"
              rows={Services}
              keyOf={({ ID }) => ID}
              empty="No services"
              columns={[
                { title: 'Id', cell: ({ ID }) => visible(ID) },
                {
                  title: 'Service',
                  cell: ({ Service }) => (
                    <Link to={{ page: 'services', name: Service }}>{visible(Service)}</Link>
                  ),
                },
                { title: 'Port', cell: ({ Port }) => Port ?? '' },
                { title: 'Tags', cell: ({ Tags: tags }) => <Tags of={tags} /> },
              ]}
            />
          </>
        )}
      </Loaded>
    </>
  );
}
