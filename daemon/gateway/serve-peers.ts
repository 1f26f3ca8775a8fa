import type { HttpServer } from '../../compat/http/listeners/server.ts';
import type { Fleet } from './open-fleet.ts';
import type { ForwardedRequests } from '../../compat/http/forwarded-requests.ts';
import type { Services } from './open-services.ts';

/** Connects the calls of other gateways to the services that respond to them. */
export function servePeers(fleet: Fleet, services: Services, http: HttpServer): void {
  const { events, sessionRenewals, lightAgents, snapshots, incidents, acl, hostKeys, sharing, migration } =
    services;
  let forwarded: Promise<ForwardedRequests> | undefined;
  fleet.serve({
    onEvent: (event) => events.receive(event),
    renewSession: (id) => sessionRenewals.renewForPeer(id),
    http: async (body) => {
      forwarded ??= import('../../compat/http/forwarded-requests.ts').then(
        ({ ForwardedRequests }) => new ForwardedRequests(http.serveForwarded, () => lightAgents.cutOffText()),
      );
      return (await forwarded).answer(body);
    },
    restore: (body) => snapshots.serve(body),
    incident: incidents.answer,
    sealingKey: acl.sealingKey,
    revocations: acl.revocations,
    untilHas: (position, from) => fleet.port.untilHas(position, from),
    hostKeys: () => hostKeys?.keys,
    share: sharing.serve,
    migration: (body, from) => migration.serve(body, from),
  });
}
