import { serfStatus, serverAddressOf } from '../fleet/member-status.ts';
import type { FleetPort, MemberView } from '../fleet/fleet-port.ts';
import { leaderAddress, shownCluster, voterTest } from '../fleet/root-zone.ts';
import type { GatewayFacts } from '../routes/context.ts';
import { multiError } from '../wire/catalog-decode.ts';
import { sameEndpoint } from '../../src/wire/endpoint.ts';
import { joinEndpoints, type ResolveHost } from './join-address.ts';
import type { AgentOutcome, ClusterPort, MemberInfo } from './agent-port.ts';

export interface ConsulMembersOptions {
  readonly fleet: FleetPort;
  readonly gateway: Pick<GatewayFacts, 'datacenter'>;
  /** Default ports for joining. */
  readonly serfLanPort: number;
  readonly serfWanPort: number;
  readonly resolve: ResolveHost;
}

const done: AgentOutcome = { kind: 'done' };

/** Membership for the agent's endpoints, as a Consul server shows and changes it. */
export function consulMembers(options: ConsulMembersOptions): ClusterPort {
  const { fleet, gateway } = options;
  return {
    self: () => memberInfo(fleet.self('lan'), gateway.datacenter),
    members: (wan) => (wan ? wanMembers(fleet, options) : lanMembers(fleet, gateway.datacenter)),
    join: (address, wan) => join(options, address, wan),
    forceLeave: (node, prune) => forceLeave(options, node, prune),
    leader: () => leaderAddress(fleet, shownCluster(fleet).leaderId),
    peers: () => peers(fleet).map(serverAddressOf).toSorted(),
  };
}

/** A member as Consul shows it. The region is added as a tag if it differs from the datacenter. */
function memberInfo(view: MemberView, datacenter: string): MemberInfo {
  const { name, endpoint, region } = view.facts;
  const {
    process: _process,
    http_addr: _http,
    https_addr: _https,
    hosts_addr: _hosts,
    ...tags
  } = view.facts.tags;
  return {
    name,
    address: endpoint.address,
    port: endpoint.port,
    tags: region === '' || region === datacenter ? tags : { ...tags, region },
    status: serfStatus(view),
  };
}

function lanMembers(fleet: FleetPort, datacenter: string): readonly MemberInfo[] {
  return fleet
    .members('lan')
    .map((view) => memberInfo(view, datacenter))
    .toSorted(byName);
}

/**
 * Members of the WAN pool, named `node.datacenter`. Gateways of this datacenter are taken from the LAN pool, since
 * all of them are also in the WAN pool.
 */
function wanMembers(fleet: FleetPort, { gateway, serfWanPort }: ConsulMembersOptions): readonly MemberInfo[] {
  const members = new Map<string, MemberInfo>();
  for (const member of lanMembers(fleet, gateway.datacenter)) {
    const { wan_join_port: wanPort, ...tags } = member.tags;
    const name = `${member.name}.${gateway.datacenter}`;
    const port = Number(wanPort ?? serfWanPort);
    members.set(name, { ...member, name, tags, port });
  }
  for (const view of fleet.members('wan')) {
    if (view.facts.datacenter === gateway.datacenter) continue;
    members.set(view.facts.name, memberInfo(view, view.facts.datacenter));
  }
  return [...members.values()].toSorted(byName);
}

function byName(a: MemberInfo, b: MemberInfo): number {
  return a.name < b.name ? -1 : Number(a.name > b.name);
}

/** Joins the addresses of a host. It is enough if one of them can be joined. */
async function join(options: ConsulMembersOptions, address: string, wan: boolean): Promise<AgentOutcome> {
  const { fleet, serfLanPort, serfWanPort, resolve } = options;
  const endpoints = await joinEndpoints(address, wan ? serfWanPort : serfLanPort, resolve);
  if (!endpoints.ok) return refused([endpoints.error]);
  const pool = wan ? 'wan' : 'lan';
  const own = fleet.self(pool).facts.endpoint;
  if (endpoints.value.some((endpoint) => sameEndpoint(endpoint, own))) return done;
  const results = await fleet.join(endpoints.value, pool);
  const problems = results.flatMap((result) =>
    result.ok ? [] : [`Failed to join ${result.endpoint.address}: ${result.error}`],
  );
  return results.some((result) => result.ok) ? done : refused(problems);
}

function refused(problems: readonly string[]): AgentOutcome {
  return { kind: 'refused', status: 500, message: multiError(problems) };
}

async function forceLeave(
  { fleet, gateway }: ConsulMembersOptions,
  node: string,
  prune: boolean,
): Promise<AgentOutcome> {
  const suffix = `.${gateway.datacenter}`;
  const names = new Set(fleet.members('lan').map(({ facts }) => facts.name));
  const name = names.has(node) || !node.endsWith(suffix) ? node : node.slice(0, -suffix.length);
  const inWan = fleet.members('wan').some(({ facts }) => facts.name === node);
  if (!names.has(name) && !inWan) {
    return { kind: 'refused', status: 500, message: `agent: No node found with name '${node}'` };
  }
  return fleet.forceLeave(name, prune);
}

/** The voters, failed ones too, as in Consul. */
function peers(fleet: FleetPort): readonly MemberView[] {
  const isVoter = voterTest(fleet);
  return fleet.members('lan').filter(({ facts }) => isVoter(facts.id));
}
