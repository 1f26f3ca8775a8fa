import { noSeat, seatTag } from '../../src/node/groups/group-forming.ts';
import { protocolMax, protocolMin } from '../../src/node/protocol.ts';
import type { Store } from '../../src/state/store.ts';
import type { MemberFacts } from '../../src/swim/member.ts';
import type { Endpoint } from '../../src/wire/endpoint.ts';
import { aclJoinProblem } from '../../compat/acl/admission.ts';
import { serverTag } from '../../compat/acl/servers.ts';
import { serverTags } from '../../compat/agent/server-tags.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { GatewayFacts } from '../../compat/routes/context.ts';
import { agentTags } from '../../compat/light/gateway-facts.ts';

/** What this gateway tells the other members about itself. */
export function selfFacts(
  config: AgentConfig,
  gateway: GatewayFacts,
  advertise: Endpoint | undefined,
): Omit<MemberFacts, 'origin'> {
  const bootstrap = config.bootstrap || config.devMode;
  const wanPort = config.ports.serfWan < 0 ? {} : { serfWanPort: config.ports.serfWan };
  const acls = config.fleetAcl.enabled || config.fleetAcl.followsSource === true;
  return {
    name: gateway.nodeName,
    id: gateway.nodeId,
    endpoint: advertise ?? { address: config.advertiseAddr, port: 0 },
    datacenter: gateway.datacenter,
    region: config.region,
    tags: {
      ...serverTags({ gateway, bootstrap, acls, ...wanPort }),
      ...agentTags(config),
      ...(acls ? { [serverTag]: config.server ? '1' : '0' } : {}),
      ...(config.server || config.devMode ? {} : { [seatTag]: noSeat }),
    },
    protocolMin,
    protocolMax,
  };
}

/** Why a gateway may not join the pool of this datacenter; undefined when it may. */
export function joinProblem(
  { datacenter, tags }: MemberFacts,
  here: { readonly datacenter: string; readonly store: Store; readonly isEncrypted: boolean },
): string | undefined {
  if (datacenter === here.datacenter) return aclJoinProblem(here.store, tags, here.isEncrypted);
  return `it is of datacenter ${JSON.stringify(datacenter)}, this is ${JSON.stringify(here.datacenter)}: datacenters meet with "join -wan"`;
}
