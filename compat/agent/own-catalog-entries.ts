import type { CheckValue, NodeValue, ServiceValue } from '../../src/state/values.ts';
import type { GatewayFacts } from '../routes/context.ts';
import { renderJson } from '../wire/go-json.ts';
import { sharedNodeMeta } from '../../src/state/catalog/own-node-version.ts';

/**
 * The version of Consul that clients see: in the members' `build` tag, `Config.Version` of agent/self and the
 * `version` of the service `consul`. It is the last version that accepts every key, as this gateway does.
 * Grapevine's own version is in `Config.Revision` and in the `build` section of `info`.
 */
export const consulVersion = '1.21.4';

/** Id and name of the service of all Consul servers. */
export const serverServiceId = 'consul';

/** This gateway's node, as a Consul agent registers itself. */
export function ownNode(gateway: GatewayFacts): NodeValue {
  const { region, zone } = gateway.locality ?? {};
  const locality = renderJson({ Region: region || undefined, Zone: zone || undefined });
  return {
    id: gateway.nodeId,
    node: gateway.nodeName,
    address: gateway.address,
    taggedAddresses: gateway.taggedAddresses,
    meta: nodeMeta(gateway),
    ...(locality === '{}' ? {} : { locality }),
  };
}

/** The configured metadata, with the pairs that Consul adds. */
export function nodeMeta(gateway: GatewayFacts): Readonly<Record<string, string>> {
  return { ...gateway.nodeMeta, 'consul-network-segment': '', 'consul-version': consulVersion };
}

/** The service `consul` of this node, by which clients find servers. */
export function serverService(gateway: GatewayFacts): ServiceValue {
  return {
    node: gateway.nodeName,
    id: serverServiceId,
    service: serverServiceId,
    tags: [],
    address: '',
    taggedAddresses: null,
    port: gateway.serverPort,
    meta: {
      ...(gateway.sharesNode === true && { [sharedNodeMeta]: 'true' }),
      non_voter: 'false',
      raft_version: '3',
      read_replica: 'false',
      serf_protocol_current: '2',
      serf_protocol_max: '5',
      serf_protocol_min: '1',
      version: consulVersion,
    },
    weights: { passing: 1, warning: 1 },
    enableTagOverride: false,
    extra: '',
  };
}

/** serfHealth of a live gateway. */
export function aliveHealth(node: string): CheckValue {
  return {
    node,
    checkId: 'serfHealth',
    name: 'Serf Health Status',
    status: 'passing',
    notes: '',
    output: 'Agent alive and reachable',
    serviceId: '',
    serviceName: '',
    serviceTags: [],
    type: '',
    definition: '',
  };
}

/** serfHealth of a gateway that has failed or left. */
export function deadHealth(node: string): CheckValue {
  return { ...aliveHealth(node), status: 'critical', output: 'Agent not live or unreachable' };
}
