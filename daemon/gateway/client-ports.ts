import type { RouteContext } from '../../compat/routes/context.ts';
import type { HttpServer } from '../../compat/http/listeners/server.ts';
import { wholeCatalog } from '../../compat/wire/read-scope.ts';
import type { DnsServer } from '../../compat/dns/dns-server.ts';
import { listen, listenForHosts } from './listeners.ts';
import { openHttp } from './open-http.ts';
import { openDns } from './open-dns.ts';
import { knownDatacenters } from '../../compat/fleet/datacenters.ts';
import { askDatacenter } from '../../compat/fleet/other-datacenter.ts';
import { regionDistances } from '../../compat/fleet/region-distances.ts';
import { monoMs, type Core } from './open-core.ts';
import type { Services } from './open-services.ts';

/** The listeners for clients: HTTP, DNS, and the port for hosts. A swapped server opens and closes them while it runs. */
export class ClientPorts {
  readonly http: HttpServer;
  readonly forHosts: HttpServer | undefined;
  /** Undefined while the ports are closed, or if DNS is off. */
  dns: DnsServer | undefined;
  readonly #core: Core;
  readonly #services: Services;

  constructor(core: Core, services: Services, context: RouteContext) {
    const { current, replica, fleet, stalls, log, fail } = core;
    const { agent, acl, migration, sharing, live, responses } = services;
    this.#core = core;
    this.#services = services;
    const { http, forHosts } = openHttp({
      hostListener: () => current.config.hostListener,
      config: current.config,
      sharing,
      smallIndexPrefixes: () => current.config.smallIndexPrefixes,
      requestLimits: () => current.config.limits.requests,
      stalls,
      onDamage: fail,
      context,
      live,
      agent,
      replica,
      log,
      logging: core.options.logging,
      fleet: fleet.port,
      interceptor: migration.interceptor,
      responses,
      access: acl.access,
      isReady: () => core.options.server?.isReady !== false,
    });
    this.http = http;
    this.forHosts = forHosts;
  }

  async open(): Promise<void> {
    const { current, log } = this.#core;
    await listen(this.http, current.config, log);
    if (this.forHosts !== undefined) await listenForHosts(this.forHosts, current.config, log);
    this.dns = await this.#openDns();
  }

  /** Closes the listeners with their connections. They can be opened again. */
  async close(): Promise<void> {
    await Promise.all([this.http.closeListeners(), this.forHosts?.closeListeners(), this.dns?.close()]);
    this.dns = undefined;
  }

  /** Stops HTTP permanently. Responses that are being sent get `graceMs` to finish. */
  async stopHttp(graceMs: number): Promise<void> {
    await Promise.all([this.http.close(graceMs), this.forHosts?.close(graceMs)]);
  }

  #openDns(): ReturnType<typeof openDns> {
    const { current, store, fleet, log } = this.#core;
    const { agent, acl, migration, sharing, incidents, preparedQueries, responses } = this.#services;
    return openDns({
      distanceOf: regionDistances(fleet.port, store, monoMs),
      config: current.config,
      responses,
      counts: incidents.counts,
      view: store,
      loop: fleet.loop,
      freshness: (scope) => fleet.port.freshness(fleet.port.clientScope(scope)),
      untilWhole: () => fleet.port.unfinished.untilChanged(wholeCatalog),
      remote: (datacenter) =>
        datacenter === current.config.datacenter
          ? migration.catalogElsewhere(datacenter)
          : (askDatacenter(fleet.port, datacenter, {
              token: sharing.permissions.tokenAbroad(current.config.acl.dnsToken),
            }) ?? migration.catalogElsewhere(datacenter)),
      isListed: async (datacenter) =>
        knownDatacenters(current.config.datacenter, fleet.port, store).includes(datacenter) ||
        ((await migration.datacentersElsewhere()?.names()) ?? []).includes(datacenter),
      sharing,
      access: acl.access,
      preparedQueries,
      metrics: agent.metrics,
      log,
    });
  }
}
