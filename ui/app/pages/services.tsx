import { useEffect, useState } from 'preact/hooks';
import type { Instance, ServiceSummary } from '../consul.ts';
import { useAnswer, useLive, wholeCatalogMs } from '../live.ts';
import { CheckList, countsOf, failingFirst, Health, StatusChip, statusOf } from '../parts/health.tsx';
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
              { title: 'Instances', cell: (service) => <Instances service={service} filter={filter} /> },
              { title: 'Tags', cell: ({ Tags: tags }) => <Tags of={tags} /> },
            ]}
          />
        )}
      </Loaded>
    </>
  );
}

/** Checks can change their status without changing any count. */
const recountMs = 10_000;

/** The summary counts checks, not instances. So the instances of a service are read when one of its checks fails. */
function Instances({ service, filter }: { readonly service: ServiceSummary; readonly filter: string }) {
  const { Name, InstanceCount, ChecksPassing, ChecksWarning, ChecksCritical } = service;
  const isFailing = ChecksWarning + ChecksCritical > 0;
  const [round, setRound] = useState(0);
  useEffect(() => {
    if (!isFailing) return undefined;
    const timer = setInterval(() => document.hidden || setRound((before) => before + 1), recountMs);
    return () => clearInterval(timer);
  }, [isFailing]);
  const { value: instances, problem } = useAnswer<readonly Instance[]>(
    isFailing ? `/v1/health/service/${encodeURIComponent(Name)}${filter}` : undefined,
    { version: [round, InstanceCount, ChecksPassing, ChecksWarning, ChecksCritical].join() },
  );
  if (!isFailing) return <Health counts={{ passing: InstanceCount, warning: 0, critical: 0 }} />;
  if (instances !== undefined)
    return <Health counts={countsOf(instances.map(({ Checks }) => statusOf(Checks)))} />;
  return (
    <span class="hint">
      {InstanceCount}, not all passing{problem && `: ${visible(problem.text)}`}
    </span>
  );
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
            {failingFirst(all, ({ Checks }) => Checks).map((instance) => (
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
        <code>{visible(service.Port ? `${address}:${service.Port}` : address)}</code>{' '}
        <StatusChip status={statusOf(checks)} />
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
