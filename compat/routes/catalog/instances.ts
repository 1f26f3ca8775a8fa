import { compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import { instancesOf, type IndexMax, type Instance } from '../../../src/state/catalog/reads.ts';
import { instanceSummaries, type InstanceSummary } from '../../../src/state/catalog/projections.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { Snapshot } from '../../../src/state/store.ts';
import { topic, type Dependencies } from '../../../src/state/topics.ts';
import { each } from '../../wire/stepped-answer.ts';
import { copiedInstances } from '../../../src/state/sharing/copied-services.ts';
import type { RouteContext } from '../context.ts';

type Registered = Pick<InstanceSummary, 'service' | 'extra'>;

interface MeshFields {
  readonly Kind?: string;
  readonly Proxy?: { readonly DestinationServiceName?: string };
  readonly Connect?: { readonly Native?: boolean };
}

/** The service, in lower case, for which an instance was registered as a proxy or as native to the mesh. */
function destinationOf({ service, extra }: Registered): string | undefined {
  if (extra === '') return undefined;
  const fields = JSON.parse(extra) as MeshFields;
  if (fields.Kind === 'connect-proxy') return fields.Proxy?.DestinationServiceName?.toLowerCase();
  return fields.Connect?.Native === true ? service.toLowerCase() : undefined;
}

/** The word in the path of catalog and health. */
export type Lookup = 'service' | 'connect';

type Finder = (
  view: Snapshot,
  dependencies: Dependencies,
  index: IndexMax,
  service: string,
) => ReturnType<typeof instancesOf>;

/** How a read finds instances. A Consul without a mesh finds registered proxies, too. */
export function finderOf(lookup: Lookup, { servicesOf }: Pick<RouteContext, 'servicesOf'>): Finder {
  if (servicesOf !== undefined) {
    return (view, dependencies, index, service) =>
      copiedInstances(view, dependencies, index, servicesOf, service);
  }
  if (lookup === 'service') return instancesOf;
  return function* (view, dependencies, index, service) {
    // Any service may become a proxy of this one.
    dependencies.add(topic.services);
    index.raise(view.tableIndex(Kind.service));
    const serves = (instance: Registered): boolean => destinationOf(instance) === service.toLowerCase();
    const names = new Set<string>();
    yield* each((yield* view.project(instanceSummaries)).values(), (instance) => {
      if (serves(instance)) names.add(instance.service.toLowerCase());
    });
    const proxies: Instance[] = [];
    for (const name of names) {
      yield* each(yield* instancesOf(view, dependencies, index, name), (instance) => {
        if (serves(instance.value)) proxies.push(instance);
      });
    }
    return proxies.toSorted((a, b) => compareUtf8(a.row.key, b.row.key));
  };
}
