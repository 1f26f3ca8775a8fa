import { Kind } from '../../../src/state/kinds.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { catalogKey } from '../../../src/state/catalog/key.ts';
import { decodeValue, type CoordinateValue } from '../../../src/state/values.ts';
import { consulVersion, nodeMeta } from '../../agent/own-catalog-entries.ts';
import { json, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import { memberRow } from './cluster.ts';
import type { AgentRouteContext } from '../context.ts';
import { needsAgent, needsOperator } from '../../acl/permissions.ts';
import type { AgentRoute } from '../route.ts';

/** Typed clients decode it as a time. This is what a Consul shows that was built without a date. */
const buildDate = '1970-01-01T00:00:01Z';

/** GET /v1/agent/self — without `xDS`, as there is no service mesh. */
function self({ query }: ApiRequest, { agent, gateway, view, lightAgents }: AgentRouteContext): RouteResult {
  const stats = agent.self.stats();
  const withHosts = lightAgents && {
    serf_lan: { ...stats['serf_lan'], members: String(lightAgents.memberCount) },
  };
  return json(
    {
      Config: {
        Datacenter: gateway.datacenter,
        PrimaryDatacenter: gateway.primaryDatacenter ?? gateway.datacenter,
        NodeName: gateway.nodeName,
        NodeID: gateway.nodeId,
        Revision: `grapevine-${gateway.version}`,
        Server: agent.self.isClient !== true,
        Version: consulVersion,
        BuildDate: buildDate,
      },
      DebugConfig: agent.self.debugConfig(),
      Coord: coordinate(view, gateway.nodeName),
      Member: memberRow(agent.cluster.self()),
      Stats: { ...stats, ...withHosts },
      Meta: nodeMeta(gateway),
    },
    query.has('pretty'),
  );
}

/**
 * This node's coordinate; before the first measurement that of Serf, which is the origin with the greatest error.
 */
function coordinate(view: ReadView, node: string) {
  const row = view.get(Kind.coordinate, catalogKey(node));
  if (!row?.value) return { Vec: [0, 0, 0, 0, 0, 0, 0, 0], Error: 1.5, Adjustment: 0, Height: 0.00001 };
  const { vec, error, adjustment, height } = decodeValue<CoordinateValue>(row.value);
  return { Vec: vec, Error: error, Adjustment: adjustment, Height: height };
}

/** GET /v1/agent/version (Consul since 1.13) */
function version({ query }: ApiRequest, { gateway }: AgentRouteContext): RouteResult {
  return json(
    { SHA: `grapevine-${gateway.version}`, BuildDate: buildDate, HumanVersion: consulVersion, FIPS: '' },
    query.has('pretty'),
  );
}

/** GET /v1/agent/host */
function host({ query }: ApiRequest, { agent }: AgentRouteContext): RouteResult {
  const pretty = query.has('pretty');
  return { kind: 'deferred', reply: agent.host.describe().then((facts) => json(facts, pretty)) };
}

export const agentSelfRoutes: readonly AgentRoute[] = [
  {
    path: '/v1/agent/self',
    guard: needsAgent,
    methods: { GET: self },
    common: 'none',
    state: 'differs',
    note:
      'Version is that of the Consul that is followed, Revision names Grapevine; DebugConfig has the keys that ' +
      'Grapevine uses, and Stats `grapevine` in place of `raft`.',
  },
  { path: '/v1/agent/version', methods: { GET: version }, ignoresToken: true, common: 'none', state: 'same' },
  {
    path: '/v1/agent/host',
    guard: needsOperator,
    methods: { GET: host },
    common: 'none',
    state: 'differs',
    note: 'The host id, the virtualization and the type of the file system are empty.',
  },
];
