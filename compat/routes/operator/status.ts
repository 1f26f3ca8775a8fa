import { json, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import { deferredReply } from '../deferred-reply.ts';
import type { RouteContext } from '../context.ts';
import type { Route } from '../route.ts';

/**
 * GET /v1/status/leader. Clients use it to learn whether writes are possible. Empty, as in a Consul without a
 * leader, until the datacenter is founded and while the owner of the root zone cannot be reached.
 */
function leaderRoute({ query }: ApiRequest, { agent }: RouteContext): RouteResult {
  return deferredReply(json(agent.cluster.leader(), query.has('pretty')));
}

function peersRoute({ query }: ApiRequest, { agent }: RouteContext): RouteResult {
  return deferredReply(json(agent.cluster.peers(), query.has('pretty')));
}

export const statusRoutes: readonly Route[] = [
  {
    path: '/v1/status/leader',
    ignoresToken: true,
    methods: { GET: leaderRoute },
    common: 'dc',
    enterprise: 'ignored',
    state: 'differs',
    note: "The leader of the root zone's group, or the gateway that owns that zone. Empty while it cannot be reached.",
  },
  {
    path: '/v1/status/peers',
    ignoresToken: true,
    methods: { GET: peersRoute },
    common: 'dc',
    enterprise: 'ignored',
    state: 'differs',
    note: "The servers of the root zone's group. Without a group, its owner.",
  },
];
