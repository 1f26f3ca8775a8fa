import { failure, json, type RouteResult } from '../../wire/http.ts';
import type { AgentHandler, AgentRoute } from '../route.ts';

export const meshPath = '/v1/agent/connect/';

const connectDisabled: AgentHandler = (): RouteResult =>
  failure(500, 'Connect must be enabled in order to use this endpoint');

/**
 * Consul's test server for Go (`sdk/testutil`) turns the mesh on, and tests of keys and services wait until a root is listed.
 * Only its configuration gets one, and that has no certificate. Elsewhere a proxy must get the error, and keep its roots.
 */
const roots: AgentHandler = (request, context) => {
  const id = context.agent.self.testClusterId;
  if (id === undefined) return connectDisabled(request, context);
  const root = { ID: 'none', Name: 'Grapevine has no service mesh', RootCert: '', Active: true };
  return json(
    { ActiveRootID: root.ID, TrustDomain: `${id}.consul`, Roots: [root] },
    request.query.has('pretty'),
  );
};

/** Endpoints that respond as a Consul without service mesh. */
export const agentRefusedRoutes: readonly AgentRoute[] = [
  connectRoute('/v1/agent/connect/authorize', 'POST'),
  {
    ...connectRoute('/v1/agent/connect/ca/roots', 'GET'),
    methods: { GET: roots },
    note:
      'No service mesh: 500. With `connect.enabled` and `connect.ca_config.cluster_id`, which the test server of ' +
      "Consul's Go SDK sets, it lists one root without a certificate: tests wait for one.",
  },
  connectRoute('/v1/agent/connect/ca/leaf/', 'GET'),
];

function connectRoute(path: string, method: 'GET' | 'POST'): AgentRoute {
  return {
    path,
    methods: { [method]: connectDisabled },
    common: 'none',
    state: 'refused',
    note: 'No service mesh: 500 `Connect must be enabled in order to use this endpoint`.',
  };
}
