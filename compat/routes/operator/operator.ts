import { setAutopilot, showAutopilot } from './autopilot-configuration.ts';
import type { Steps } from '../../../src/kernel/steps.ts';
import { compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import { serviceValue } from '../../../src/state/catalog/catalog.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { ReadView, Snapshot } from '../../../src/state/store.ts';
import { topic } from '../../../src/state/topics.ts';
import { consulVersion, nodeMeta } from '../../agent/own-catalog-entries.ts';
import { isLive, serfStatus, serverAddressOf } from '../../fleet/member-status.ts';
import type { MemberView } from '../../fleet/fleet-port.ts';
import { failureTolerance, shownCluster, voterTest } from '../../fleet/root-zone.ts';
import { goTime } from '../../wire/go-time.ts';
import { failure, json, jsonBody, jsonType, type ApiRequest, type RouteResult } from '../../wire/http.ts';
import { queryMetaFields } from '../../wire/query-meta.ts';
import { eachLive, readInSteps } from '../../wire/stepped-answer.ts';
import { deferredReply } from '../deferred-reply.ts';
import type { RouteContext } from '../context.ts';
import { needsOperator } from '../../acl/permissions.ts';
import type { Handler, Route } from '../route.ts';
import { wholeCatalog } from '../../wire/read-scope.ts';

// Tools read these endpoints to learn whether a cluster is healthy. They show the gateways as servers, and the group
// of the root zone as the voters. Nothing can be changed here.

/** Shown as Raft's term. */
function termOf({ agent }: RouteContext): number {
  return shownCluster(agent.fleet).group?.ballot ?? 1;
}

function raftConfiguration({ query }: ApiRequest, context: RouteContext): RouteResult {
  const [leader, isVoter] = [leaderId(context), voterTest(context.agent.fleet)];
  const servers = gateways(context).map((member) => ({
    ID: member.facts.id,
    Node: member.facts.name,
    Address: serverAddressOf(member),
    Leader: member.facts.id === leader,
    ProtocolVersion: '3',
    Voter: isVoter(member.facts.id),
    LastIndex: highestIndex(context.view),
  }));
  return deferredReply(json({ Servers: servers, Index: 0 }, query.has('pretty')));
}

/** The shown gateways, by name. */
function gateways({ agent }: RouteContext): readonly MemberView[] {
  return shownCluster(agent.fleet).members.toSorted((a, b) => compareUtf8(a.facts.name, b.facts.name));
}

/** Node id of the gateway that `/v1/status/leader` names. */
function leaderId({ agent }: RouteContext): string | undefined {
  return agent.cluster.leader() === '' ? undefined : shownCluster(agent.fleet).leaderId;
}

function autopilotHealth({ query }: ApiRequest, context: RouteContext): RouteResult {
  const [leader, isVoter] = [leaderId(context), voterTest(context.agent.fleet)];
  const servers = gateways(context).map((member) => ({
    ID: member.facts.id,
    Name: member.facts.name,
    Address: serverAddressOf(member),
    SerfStatus: statusText(member),
    Version: consulVersion,
    Leader: member.facts.id === leader,
    LastContact: '0s',
    LastTerm: termOf(context),
    LastIndex: highestIndex(context.view),
    Healthy: isHealthy(member, leader),
    Voter: isVoter(member.facts.id),
    StableSince: stableSince(context),
  }));
  const healthy = leader !== undefined && servers.every((server) => server.Healthy);
  const health = {
    Healthy: healthy,
    FailureTolerance: failureTolerance(context.agent.fleet),
    Servers: servers,
  };
  const pretty = query.has('pretty');
  // Consul responds with 429 when the cluster is not healthy, so that load balancers can use this endpoint.
  return deferredReply({
    kind: 'reply',
    status: healthy ? 200 : 429,
    body: jsonBody(health, pretty),
    contentType: jsonType,
  });
}

/** Since Consul 1.9. */
function autopilotState({ query }: ApiRequest, context: RouteContext): RouteResult {
  const [leader, isVoter] = [leaderId(context), voterTest(context.agent.fleet)];
  const members = gateways(context);
  const servers = members.map((member) => ({
    ID: member.facts.id,
    Name: member.facts.name,
    Address: serverAddressOf(member),
    NodeStatus: statusText(member),
    Version: consulVersion,
    LastContact: '0s',
    LastTerm: termOf(context),
    LastIndex: highestIndex(context.view),
    Healthy: isHealthy(member, leader),
    StableSince: stableSince(context),
    ReadReplica: false,
    Status: member.facts.id === leader ? 'leader' : isVoter(member.facts.id) ? 'voter' : 'non-voter',
    Meta: member.facts.id === context.gateway.nodeId ? nodeMeta(context.gateway) : {},
    NodeType: 'voter',
  }));
  const state = {
    Healthy: leader !== undefined && servers.every((server) => server.Healthy),
    FailureTolerance: failureTolerance(context.agent.fleet),
    OptimisticFailureTolerance: failureTolerance(context.agent.fleet),
    Servers: Object.fromEntries(servers.map((server) => [server.ID, server])),
    Leader: leader ?? '',
    Voters: servers.map((server) => server.ID).filter(isVoter),
  };
  return deferredReply(json(state, query.has('pretty')));
}

/** A gateway is healthy if it is alive and writes are possible in the datacenter. */
function isHealthy(member: MemberView, leader: string | undefined): boolean {
  return leader !== undefined && isLive(member);
}

function statusText(member: MemberView): string {
  return ['none', 'alive', 'leaving', 'left', 'failed'][serfStatus(member)] ?? 'none';
}

/** GET /v1/operator/usage — since Consul 1.14. */
function usageRoute({ query }: ApiRequest, { gateway }: RouteContext): RouteResult {
  const pretty = query.has('pretty');
  const read = readInSteps(`operator-usage${pretty ? '-p' : ''}`, pretty, function* (view, dependencies) {
    dependencies.add(topic.nodes);
    dependencies.add(topic.services);
    const index = Math.max(view.tableIndex(Kind.node), view.tableIndex(Kind.service));
    const usage = { [gateway.datacenter]: yield* countServices(view) };
    const meta = { index, lastContactMs: 0, knownLeader: true, consistency: 'leader', isFiltered: false };
    yield `{"Usage":${jsonBody(usage, false)},${queryMetaFields(meta)}}`;
    return { index };
  });
  return { ...read, effectiveConsistency: true };
}

function* countServices(view: Snapshot): Steps<object> {
  const [serviceRows, nodeRows] = [view.scanLive(Kind.service), view.scanLive(Kind.node)];
  const names = new Set<string>();
  const mesh: Record<string, number> = {
    'api-gateway': 0,
    'connect-native': 0,
    'connect-proxy': 0,
    'inference-gateway': 0,
    'ingress-gateway': 0,
    'mesh-gateway': 0,
    'terminating-gateway': 0,
  };
  let instances = 0;
  let billable = 0;
  yield* eachLive(serviceRows, (row) => {
    const { service, extra } = serviceValue(row);
    const { Kind: kind, Connect: connect } = (extra === '' ? {} : JSON.parse(extra)) as MeshExtra;
    names.add(service.toLowerCase());
    instances += 1;
    if (kind !== undefined && Object.hasOwn(mesh, kind)) mesh[kind] = (mesh[kind] ?? 0) + 1;
    else if (service !== 'consul') billable += 1;
    if (connect?.Native === true) mesh['connect-native'] = (mesh['connect-native'] ?? 0) + 1;
  });
  let nodes = 0;
  yield* eachLive(nodeRows, () => void (nodes += 1));
  return {
    Services: names.size,
    ServiceInstances: instances,
    ConnectServiceInstances: mesh,
    BillableServiceInstances: billable,
    Nodes: nodes,
  };
}

interface MeshExtra {
  readonly Kind?: string;
  readonly Connect?: { readonly Native?: boolean };
}

/** When the root zone was granted: since then writes are possible. */
function stableSince({ view, fleetMs }: RouteContext): string {
  const stamp = view.get(Kind.zone, '')?.stamp;
  return goTime(stamp === undefined ? fleetMs() : Math.floor(stamp / 1000));
}

function highestIndex(view: ReadView): number {
  return Math.max(1, ...Object.values(Kind).map((kind) => view.tableIndex(kind)));
}

const noRaft: Handler = () =>
  failure(501, 'Grapevine has no Raft: a gateway that is gone is removed with force-leave');

export const operatorRoutes: readonly Route[] = [
  {
    path: '/v1/operator/raft/configuration',
    guard: needsOperator,
    methods: { GET: raftConfiguration },
    common: 'dc',
    enterprise: 'ignored',
    state: 'differs',
    note: "Shows all gateways. The servers of the root zone's group are the voters; without a group, only its owner is.",
  },
  {
    path: '/v1/operator/raft/peer',
    guard: needsOperator,
    methods: { DELETE: noRaft },
    common: 'none',
    state: 'refused',
    note: 'There is no Raft: 501. A gateway that is gone is removed by force-leave.',
  },
  {
    path: '/v1/operator/raft/transfer-leader',
    guard: needsOperator,
    methods: {
      POST: () =>
        failure(
          501,
          'Grapevine has no Raft: a leader that is stopped hands over first, and "grapevine zone delegate" gives keys to another owner',
        ),
    },
    common: 'none',
    state: 'refused',
    note: 'Responds with 501. A leader that is stopped hands over first.',
  },
  {
    path: '/v1/operator/autopilot/configuration',
    guard: needsOperator,
    methods: { GET: showAutopilot, PUT: setAutopilot },
    common: 'dc',
    enterprise: 'ignored',
    state: 'differs',
    note: "GET shows the block `autopilot` of this gateway's files. A PUT that would change it gets 501.",
  },
  {
    path: '/v1/operator/autopilot/health',
    guard: needsOperator,
    methods: { GET: autopilotHealth },
    statusShowsHealth: true,
    common: 'dc',
    enterprise: 'ignored',
    state: 'differs',
    note: 'Healthy (200, else 429) while all gateways are alive and the owner of the root zone can be reached. Until `finish` it shows the worse of Consul and the gateways.',
  },
  {
    path: '/v1/operator/autopilot/state',
    guard: needsOperator,
    methods: { GET: autopilotState },
    common: 'dc',
    enterprise: 'ignored',
    state: 'differs',
    note: 'Shows the gateways, as autopilot/health does.',
  },
  {
    path: '/v1/operator/usage',
    reads: () => wholeCatalog,
    guard: needsOperator,
    methods: { GET: usageRoute },
    common: 'read',
    state: 'differs',
    note: 'Counts this datacenter only.',
  },
];
