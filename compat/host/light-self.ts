import type { ClusterPort, SelfPort } from '../agent/agent-port.ts';
import { debugConfig } from '../agent/debug-config.ts';
import type { LocalAgent } from '../agent/local-agent.ts';
import { lightMember } from '../agent/light-member.ts';
import { processStats } from '../agent/self-info.ts';
import type { AgentConfig } from '../config/agent-config.ts';
import type { GatewayLink } from '../light/gateway-link.ts';
import type { GatewayFacts } from '../routes/context.ts';

/** What a light agent says of itself in `/v1/agent/self`. */
export function lightSelf(
  config: () => AgentConfig,
  gateway: GatewayFacts,
  local: LocalAgent,
  link: GatewayLink,
  unsaved: () => string | undefined,
): SelfPort {
  return {
    isClient: true,
    debugConfig: () => debugConfig(config(), gateway),
    stats: () => ({
      ...processStats(gateway, local.counts()),
      consul: {
        acl: config().fleetAcl.enabled ? 'enabled' : 'disabled',
        known_servers: link.gateway === undefined ? '0' : String(link.knownGateways),
        server: 'false',
      },
      grapevine: {
        version: gateway.version,
        gateway: link.gateway ?? '',
        attached: String(link.isAttached),
        blocked_by_acls: String(link.blocked.length),
        problem: link.problem ?? '',
        warning: [link.tokenProblem, unsaved(), config().plaintextProblem].filter(Boolean).join('; '),
      },
      // Serf's score is 0 for a healthy agent, and at most 7.
      serf_lan: { health_score: link.isAttached ? '0' : '7', members: String(link.members) },
    }),
  };
}

/** A light agent knows no other member: those endpoints are forwarded. */
export function lightCluster({ nodeName, nodeId, address, datacenter }: GatewayFacts): ClusterPort {
  const self = lightMember({ node: nodeName, id: nodeId, address }, datacenter, true);
  const message = 'a light agent joins no gossip pool: it attaches to the gateways in grapevine.gateways';
  const refuse: ClusterPort['join'] = () => Promise.resolve({ kind: 'refused', status: 500, message });
  return {
    self: () => self,
    members: () => [self],
    join: refuse,
    forceLeave: refuse,
    leader: () => '',
    peers: () => [],
  };
}
