import { compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import {
  allServiceTags,
  instancesOf,
  type Instance,
  type ServiceTags,
} from '../../../src/state/catalog/reads.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { topic } from '../../../src/state/topics.ts';
import { each, type OpenRows } from '../../wire/stepped-answer.ts';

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

/** The word in the path of catalog and health. */
export type Lookup = 'service' | 'connect';

/** How a read finds instances, as its first step. A Consul without a mesh finds registered proxies, too. */
export function finderOf(lookup: Lookup, store: ReadView, open: OpenRows): typeof instancesOf {
  if (lookup === 'service') return instancesOf;
  return function* (view, dependencies, index, service) {
    // Any service may become a proxy of this one.
    dependencies.add(topic.services);
    index.raise(view.tableIndex(Kind.service));
    const serves = (instance: ServiceTags): boolean => destinationOf(instance) === service.toLowerCase();
    const names = new Set<string>();
    yield* each(yield* allServiceTags(store, open(Kind.service)), (instance) => {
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
