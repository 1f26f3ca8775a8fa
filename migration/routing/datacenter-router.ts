import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import { json, type Reply } from '../../compat/wire/http.ts';
import { readerOf } from '../../src/state/migration/phases.ts';
import type { PartContext } from '../ports/parts.ts';
import { isBehindSource } from '../consul/read/source-datacenters.ts';
import type { Routed } from './routed-request.ts';
import type { SourcePass } from './source-pass.ts';
import { cutOverDatacenters } from '../ports/heard-datacenters.ts';
import { followsOf } from '../../src/state/sharing/settings.ts';
import { incompleteHeader, noPathToDatacenter } from '../../compat/routes/datacenter.ts';

/** Keeps the datacenters that are still Consul's reachable. Their phases are their own, so this one's do not count. */
export class DatacenterRouter {
  readonly #context: PartContext;
  readonly #source: SourcePass;

  constructor(context: PartContext, source: SourcePass) {
    this.#context = context;
    this.#source = source;
  }

  /** Routes a request with `?dc=` that no gateway of that datacenter has taken. */
  route(asked: RoutedRequest): Routed {
    const { gateway, proxy } = this.#context;
    if (!isBehindSource(gateway, asked.request.query.get('dc'))) {
      // Before the import, this gateway's own route would say that ACLs are disabled.
      return asked.route.family === 'acl' ? noPathToDatacenter : undefined;
    }
    return proxy === undefined ? this.#source.passUnruled(asked) : this.#source.pass(asked);
  }

  /** Routes `/v1/catalog/datacenters`: datacenters with gateways first, then those that only Consul knows. */
  list(asked: RoutedRequest): Routed {
    const { gateway, phases, datacenters } = this.#context;
    const joined = [
      ...(gateway.wan?.datacenters() ?? []),
      ...followsOf(gateway.view).map(({ home }) => home),
      ...cutOverDatacenters(gateway.view),
    ];
    const { catalog } = phases;
    const readsConsul = catalog === undefined ? this.#source.ownsAny : readerOf(catalog.phase) === 'source';
    if (readsConsul && joined.length === 0) return this.#source.pass(asked);
    if (datacenters === undefined && joined.length === 0) return undefined;
    const { query } = asked.request;
    const reply = Promise.resolve(datacenters?.names() ?? []).then((names): Reply => {
      const all = json([...new Set([gateway.datacenter, ...joined, ...names])], query.has('pretty'));
      const headers = {
        ...(query.has('cached') && { 'X-Cache': 'MISS' }),
        ...(datacenters?.isIncomplete === true && { [incompleteHeader]: 'true' }),
      };
      return { ...all, headers };
    });
    return { kind: 'deferred', reply };
  }
}
