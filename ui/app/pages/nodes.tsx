import type { Check, WholeNode } from '../consul.ts';
import { useLive, wholeCatalogMs } from '../live.ts';
import {
  CheckList,
  countsOf,
  failingFirst,
  Health,
  HealthFilter,
  statusOf,
  useHealthFilter,
} from '../parts/health.tsx';
import { Link } from '../parts/link.tsx';
import { List, Search } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { MetaList, Tags } from '../parts/meta.tsx';
import { visible } from '../parts/text.ts';
import { useParameter } from '../place.ts';
import { NodeSessions } from './locks.tsx';
import { CheckHistoryNote, useCheckHistory } from '../parts/check-history.tsx';

export function NodesPage() {
  const [search, setSearch] = useParameter('filter');
  const [health, setHealth] = useHealthFilter();
  const nodes = useLive<readonly WholeNode[]>('/v1/internal/ui/nodes', wholeCatalogMs);
  const wanted = search.toLowerCase();
  const matches = ({ Node, Address, Checks }: WholeNode): boolean =>
    (Node.toLowerCase().includes(wanted) || Address.includes(wanted)) &&
    (health === undefined || health === statusOf(Checks));
  return (
    <>
      <h2>Nodes</h2>
      <div class="filters">
        <Search label="Search" value={search} onChange={setSearch} hint="A name or an address" />
        <HealthFilter value={health} onChange={setHealth} />
      </div>
      <Loaded of={nodes}>
        {(all) => (
          <List
            label="Nodes"
            rows={failingFirst(all.filter(matches), ({ Checks }) => Checks)}
            keyOf={({ Node }) => Node}
            empty={all.length === 0 ? 'No nodes' : 'No node matches'}
            columns={[
              {
                title: 'Node',
                cell: ({ Node }) => <Link to={{ page: 'nodes', name: Node }}>{visible(Node)}</Link>,
              },
              { title: 'Address', cell: ({ Address }) => <code>{visible(Address)}</code> },
              { title: 'Checks', cell: ({ Checks }) => <CheckCounts checks={Checks} /> },
              { title: 'Services', cell: ({ Services }) => Services.length },
            ]}
          />
        )}
      </Loaded>
    </>
  );
}

function CheckCounts({ checks }: { readonly checks: readonly Check[] }) {
  return <Health counts={countsOf(checks.map(({ Status }) => Status))} />;
}

export function NodePage({ name }: { readonly name: string }) {
  const node = useLive<WholeNode>(`/v1/internal/ui/node/${encodeURIComponent(name)}`);
  const history = useCheckHistory('node', name);
  return (
    <>
      <h2>
        <Link to={{ page: 'nodes', name: '' }}>Nodes</Link> / {visible(name)}
      </h2>
      {node.problem?.status === 404 ? (
        <p class="card">There is no such node, or this token may not read it.</p>
      ) : (
        <Loaded of={node}>
          {({ Address, Meta, Services, Checks }) => (
            <>
              <article class="card item">
                <p>
                  <code>{visible(Address)}</code> <CheckCounts checks={Checks} />
                </p>
                <MetaList of={Meta} />
                <CheckList checks={Checks} history={history} />
                <CheckHistoryNote of={history} />
              </article>
              <h3>Services</h3>
              <List
                label="Services"
                rows={Services}
                keyOf={({ ID }) => ID}
                empty="No services"
                columns={[
                  { title: 'ID', cell: ({ ID }) => visible(ID) },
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
              <NodeSessions node={name} />
            </>
          )}
        </Loaded>
      )}
    </>
  );
}
