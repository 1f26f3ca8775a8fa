import { hasOwnName, isAttachedNode, isKeptNode } from '../../../src/state/catalog/attached-nodes.ts';
import { getNode, getService, nodeValue, serviceValue } from '../../../src/state/catalog/catalog.ts';
import type { RowView } from '../../../src/state/store.ts';
import { gatewayNodePrefix, type NodeNames } from './gateway-names.ts';
import { isGatewayVersion, sharedNodeMeta } from '../../../src/state/catalog/own-node-version.ts';

// The nodes of gateways and of light agents are the fleet's own in every phase. Their services are registered at Consul, each
// under a node named `grapevine-<name>`. A swapped server, a host that was swapped with -keep-node, and a new host, have their
// own name at Consul.

/** The check that stands for `serfHealth` on such a node at Consul. A kept node has both. */
export const gatewayHealthCheck = `${gatewayNodePrefix}health`;

/** What tells the fleet's own nodes from Consul's. */
export interface OwnNodeFacts {
  readonly view: RowView;
  gateways(): readonly { readonly nodeName: string }[];
}

/** Each name is looked up only once, so that a comparison sees one consistent result for a host that is swapped meanwhile. */
export function ownNodes(fleet: OwnNodeFacts): NodeNames {
  const known = new Map(fleet.gateways().map(({ nodeName }) => [nodeName.toLowerCase(), true]));
  return {
    has: (name) => {
      const isOwn = known.get(name) ?? isAttachedNode(fleet.view, name);
      known.set(name, isOwn);
      return isOwn;
    },
  };
}

/** The name of the gateway or light agent whose node this is, under its own name or the one that it has at Consul. */
export function ownNodeName(node: string, fleet: OwnNodeFacts): string | undefined {
  const named = (name: string): string | undefined => {
    const gateway = fleet.gateways().find(({ nodeName }) => nodeName.toLowerCase() === name);
    const row =
      gateway === undefined && isAttachedNode(fleet.view, name) ? getNode(fleet.view, name) : undefined;
    return gateway?.nodeName ?? (row && nodeValue(row).node);
  };
  const lower = node.toLowerCase();
  return (
    named(lower) ??
    (lower.startsWith(gatewayNodePrefix) ? named(lower.slice(gatewayNodePrefix.length)) : undefined)
  );
}

/** Whether the node is that of a swapped server. Consul's agent on that server keeps the node at Consul, so it is never exported. */
export function isSharedNode(view: RowView, nodeName: string): boolean {
  const row = getService(view, nodeName, 'consul');
  return (
    row !== undefined &&
    isGatewayVersion(row) &&
    serviceValue(row).meta?.[sharedNodeMeta] !== undefined &&
    !isAttachedNode(view, nodeName)
  );
}

/** Whether a gateway or light agent has a node at Consul that is a member of Consul's gossip, and so has `serfHealth`. */
export function isConsulMember(view: RowView, nodeName: string): boolean {
  return isKeptNode(view, nodeName) || isSharedNode(view, nodeName);
}

/** Whether Consul knows a gateway or light agent as `grapevine-NAME`. */
export function isPrefixed(view: RowView, nodeName: string): boolean {
  return !isConsulMember(view, nodeName) && !hasOwnName(view, nodeName);
}

/** The name at Consul of a gateway or light agent. */
export function nameAtConsul(view: RowView, nodeName: string): string {
  return isPrefixed(view, nodeName) ? gatewayNodePrefix + nodeName : nodeName;
}

/** The gateway or light agent that has created a session on Consul's `node`, with these checks of the node. */
export function ownerAtConsul(
  node: string,
  checks: readonly string[],
  fleet: OwnNodeFacts,
): string | undefined {
  // A Consul agent may have taken a new host's name, so only the gateways' check tells whose session it is.
  const isNew = hasOwnName(fleet.view, node) && checks.includes(gatewayHealthCheck);
  return node.startsWith(gatewayNodePrefix) || isConsulMember(fleet.view, node) || isNew
    ? ownNodeName(node, fleet)
    : undefined;
}
