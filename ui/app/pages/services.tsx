import { useEffect, useMemo, useState } from 'preact/hooks';
import type { Instance, ServiceSummary } from '../consul.ts';
import { useAnswer, useLive, wholeCatalogMs } from '../live.ts';
import {
  CheckList,
  countsOf,
  failingFirst,
  Health,
  HealthFilter,
  worstFirst,
  worstOf,
  StatusChip,
  statusOf,
  useHealthFilter,
} from '../parts/health.tsx';
import { Link } from '../parts/link.tsx';
import { List, Search } from '../parts/list.tsx';
import { Loaded } from '../parts/loaded.tsx';
import { MetaList, Tags } from '../parts/meta.tsx';
import { visible } from '../parts/text.ts';
import { useParameter } from '../place.ts';
import {
  type CheckHistory,
  CheckHistoryNote,
  deservesALook,
  useCheckHistory,
} from '../parts/check-history.tsx';
import { plural } from '../../../compat/text/format.ts';

/** Whether a search is an expression of Consul's filters, such as `Service.Meta.team == web`. */
const isExpression = (text: string): boolean => /==|!=|\s(in|contains|matches|is)\s/.test(text);

export function ServicesPage() {
  const [search, setSearch] = useParameter('filter');
  const [health, setHealth] = useHealthFilter();
  const filter = isExpression(search) ? `?filter=${encodeURIComponent(search)}` : '';
  const services = useLive<readonly ServiceSummary[]>(`/v1/internal/ui/services${filter}`, wholeCatalogMs);
  const wanted = filter === '' ? search.toLowerCase() : '';
  const matches = (service: ServiceSummary): boolean =>
    [service.Name, ...(service.Tags ?? [])].some((text) => text.toLowerCase().includes(wanted)) &&
    (health === undefined || health === worstOf(service));
  return (
    <>
      <h2>Services</h2>
      <div class="filters">
        <Search
          label="Search"
          value={search}
          onChange={setSearch}
          hint="A name or a tag, or an expression such as Service.Meta.team == web"
        />
        <HealthFilter value={health} onChange={setHealth} />
      </div>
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
      <StatusChip status={worstOf(service)} /> {InstanceCount.toLocaleString('en')}, not all passing
      {problem && `: ${visible(problem.text)}`}
    </span>
  );
}

export function ServicePage({ name }: { readonly name: string }) {
  const instances = useLive<readonly Instance[]>(`/v1/health/service/${encodeURIComponent(name)}`);
  const [health, setHealth] = useHealthFilter();
  const [search, setSearch] = useParameter('filter');
  const history = useCheckHistory('service', name);
  const words = search.toLowerCase().split(/\s+/);
  const searched = useMemo(
    () => (instances.value ?? []).map((instance) => ({ instance, text: searchedText(instance) })),
    [instances.value],
  );
  const found = searched
    .filter(({ text }) => words.every((word) => text.includes(word)))
    .map(({ instance }) => instance)
    .filter(({ Checks }) => health === undefined || health === statusOf(Checks));
  return (
    <>
      <h2>
        <Link to={{ page: 'services', name: '' }}>Services</Link> / {visible(name)}
      </h2>
      <div class="filters">
        <Search
          label="Search"
          value={search}
          onChange={setSearch}
          hint="An ID, node, address, tag or metadata such as version=2. All words must match."
        />
        <HealthFilter value={health} onChange={setHealth} />
      </div>
      <Loaded of={instances}>
        {(all) => (
          <>
            {all.length > 0 && (
              <p role="status" class="item">
                <span class="hint">
                  {found.length < all.length && `${found.length.toLocaleString('en')} of `}
                  {plural(all.length, 'instance')}
                </span>{' '}
                {found.length > 0 && (
                  <Health counts={countsOf(found.map(({ Checks }) => statusOf(Checks)))} />
                )}
              </p>
            )}
            <List
              label="Instances"
              rows={failingFirst(found, ({ Checks }) => Checks)}
              keyOf={({ Node, Service }) => `${Node.Node} ${Service.ID}`}
              empty={all.length === 0 ? 'No instances' : 'No instance matches'}
              columns={[
                { title: 'Instance', cell: ({ Service }) => visible(Service.ID) },
                {
                  title: 'Node',
                  cell: ({ Node }) => (
                    <Link to={{ page: 'nodes', name: Node.Node }}>{visible(Node.Node)}</Link>
                  ),
                },
                { title: 'Address', cell: (instance) => <code>{visible(addressOf(instance))}</code> },
                { title: 'Tags', cell: ({ Service }) => <Tags of={Service.Tags} /> },
                {
                  title: 'Health',
                  cell: (instance) => <InstanceHealth instance={instance} history={history} />,
                },
              ]}
            />
            <CheckHistoryNote of={history} />
          </>
        )}
      </Loaded>
    </>
  );
}

function searchedText(instance: Instance): string {
  const { Node, Service } = instance;
  const meta = [Service.Meta, Node.Meta].flatMap((each) =>
    Object.entries(each ?? {}).map((pair) => pair.join('=')),
  );
  return [Service.ID, Node.Node, Node.Address, addressOf(instance), ...(Service.Tags ?? []), ...meta]
    .join(' ')
    .toLowerCase();
}

function addressOf({ Node, Service }: Instance): string {
  const address = Service.Address === '' ? Node.Address : Service.Address;
  return Service.Port ? `${address}:${Service.Port}` : address;
}

/** The details are folded while all checks pass, and none has flapped. */
function InstanceHealth({
  instance: { Service: service, Checks: checks },
  history,
}: {
  readonly instance: Instance;
  readonly history: CheckHistory;
}) {
  return (
    <details open={checks.some((check) => deservesALook(history, check))}>
      <summary>
        <StatusChip status={statusOf(checks)} /> {plural(checks.length, 'check')}
      </summary>
      <CheckList checks={checks} history={history} />
      <MetaList of={service.Meta} />
      {service.Weights !== undefined && (
        <p class="hint">
          Weight in DNS: {service.Weights.Passing}, with a warning {service.Weights.Warning}
        </p>
      )}
    </details>
  );
}
