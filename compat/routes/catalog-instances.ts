import { atOnce } from '../../src/kernel/steps.ts';
import { compareUtf8 } from '../../src/kernel/utf8-order.ts';
import { allServiceTags, instancesOf, type ServiceTags } from '../../src/state/catalog-reads.ts';
import { Kind } from '../../src/state/kinds.ts';
import { rowsOf } from '../../src/state/scan-rows.ts';
import { topic } from '../../src/state/topics.ts';

interface MeshFields {
  readonly Kind?: string;
  readonly Proxy?: { readonly DestinationServiceName?: string };
  readonly Connect?: { readonly Native?: boolean };
}

/** The service, in lower case, for which an instance was registered as a proxy or as native to the mesh. */
function destinationOf({ service, extra }: ServiceTags): string | undefined {
  if (extra === '') return undefined;
  const fields = JSON.parse(extra) as MeshFields;
  if (fields.Kind === 'connect-proxy') return fields.Proxy?.DestinationServiceName?.toLowerCase();
  return fields.Connect?.Native === true ? service.toLowerCase() : undefined;
}

const proxiesOf: typeof instancesOf = (view, dependencies, index, service) => {
  // Any service may become a proxy of this one.
  dependencies.add(topic.services);
  index.raise(view.tableIndex(Kind.service));
  const serves = (instance: ServiceTags): boolean => destinationOf(instance) === service.toLowerCase();
  const all = atOnce(allServiceTags(view, rowsOf(view.scan(Kind.service, '', undefined))));
  const names = new Set([...all].filter(serves).map((each) => each.service.toLowerCase()));
  return [...names]
    .flatMap((name) => instancesOf(view, dependencies, index, name))
    .filter(({ value }) => serves(value))
    .toSorted((a, b) => compareUtf8(a.row.key, b.row.key));
};

/** How catalog and health find instances, by the word in the path. A Consul without a mesh finds registered proxies, too. */
export const lookups = { service: instancesOf, connect: proxiesOf } as const;

export type Lookup = keyof typeof lookups;
