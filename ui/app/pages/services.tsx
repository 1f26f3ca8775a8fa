import { useState } from 'preact/hooks';
import type { Instance, ServiceSummary } from '../consul.ts';
import { useLive, wholeCatalogMs } from '../live.ts';
import { CheckList, countsOf, Health } from '../parts/health.tsx';
import { Link } from '../parts/link.tsx';
import { List, Search } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { MetaList, Tags } from '../parts/meta.tsx';
import { plural, visible } from '../parts/text.ts';

/** Whether a search is an expression of Consul's filters, such as `Service.Meta.team == web`. */
const isExpression = (text: string): boolean => /==|!=|\s(in|contains|matches|is)\s/.test(text);

export function ServicesPage() {
  const [search, setSearch] = useState('');
  const filter = isExpression(search) ? `?filter=${encodeURIComponent(search)}` : '';
  const services = useLive<readonly ServiceSummary[]>(`/v1/internal/ui/services${filter}`, wholeCatalogMs);
  const wanted = filter === '' ? search.toLowerCase() : '';
  const matches = ({ Name, Tags: tags }: ServiceSummary): boolean =>
    [Name, ...(tags ?? [])].some((text) => text.toLowerCase().includes(wanted));
  return (
    <>
      <h2>Services</h2>
      <Search
        label="Search"
        value={search}
        onChange={setSearch}
        hint="A name or a tag, or an expression such as Service.Meta.team == web"
      />
      <Loaded of={services}>
        {(all) => (
          <List
            label="Services"
            rows={all.filter(matches).toSorted(worstFirst)}
            keyOf={({ Name }) => Name}
            empty={all.length === 0 ? 'No services' : 'No service matches'}
            columns={[
              {
                title: 'Service',
                cell: ({ Name }) => <Link to={{ page: 'services', name: Name }}>{visible(Name)}</Link>,
              },
              { title: 'Health', cell: (service) => <Health counts={checksOf(service)} /> },
              { title: 'Instances', cell: ({ InstanceCount }) => InstanceCount },
              { title: 'Tags', cell: ({ Tags: tags }) => <Tags of={tags} /> },
            ]}
          />
        )}
      </Loaded>
    </>
  );
}

function checksOf(service: ServiceSummary) {
  return {
    passing: service.ChecksPassing,
    warning: service.ChecksWarning,
    critical: service.ChecksCritical,
  };
}

/** Services with critical checks come first, then those with warnings. */
function worstFirst(a: ServiceSummary, b: ServiceSummary): number {
  const grade = (service: ServiceSummary): number =>
    service.ChecksCritical > 0 ? 0 : service.ChecksWarning > 0 ? 1 : 2;
  return grade(a) - grade(b) || (a.Name < b.Name ? -1 : 1);
}

export function ServicePage({ name }: { readonly name: string }) {
  const instances = useLive<readonly Instance[]>(`/v1/health/service/${encodeURIComponent(name)}`);
  return (
    <>
      <h2>
        <Link to={{ page: 'services', name: '' }}>Services</Link> / {visible(name)}
      </h2>
      <Loaded of={instances}>
        {(all) => (
          <>
            <p class="hint">{plural(all.length, 'instance')}</p>
            {all.map((instance) => (
              <InstanceCard key={`${instance.Node.Node} ${instance.Service.ID}`} instance={instance} />
            ))}
          </>
        )}
      </Loaded>
    </>
  );
}

function InstanceCard({ instance }: { readonly instance: Instance }) {
  const { Node: node, Service: service, Checks: checks } = instance;
  const address = service.Address === '' ? node.Address : service.Address;
  return (
    <article class="card item" aria-label={visible(`${service.ID} on ${node.Node}`)}>
      <h3>
        {visible(service.ID)} on <Link to={{ page: 'nodes', name: node.Node }}>{visible(node.Node)}</Link>
      </h3>
      <p>
        <code>{visible(service.Port === undefined ? address : `${address}:${service.Port}`)}</code>{' '}
        <Health counts={countsOf(checks)} />
      </p>
      <Tags of={service.Tags} />
      <MetaList of={service.Meta} />
      {service.Weights !== undefined && (
        <p class="hint">
          Weight in DNS: {service.Weights.Passing}, with a warning {service.Weights.Warning}
        </p>
      )}
      <CheckList checks={checks} />
    </article>
  );
}
