import { findCheck } from '../../../src/state/catalog/find-check.ts';
import { catalogKey } from '../../../src/state/catalog/key.ts';
import { getNode, nodeValue } from '../../../src/state/catalog/catalog.ts';
import { Kind } from '../../../src/state/kinds.ts';
import type { ReadView } from '../../../src/state/store.ts';
import type { SessionValue } from '../../../src/state/values.ts';
import { gatewayNodePrefix } from '../../consul/rules/gateway-names.ts';
import { gatewayHealthCheck, ownerAtConsul } from '../../consul/rules/gateway-nodes.ts';

export interface MovingFacts {
  readonly view: ReadView;
  readonly gateways: readonly { readonly nodeName: string }[];
  /** The gateway that moves the sessions that are on no gateway's node. */
  readonly copier: string;
  /** Node ids of Consul's servers. */
  readonly servers: readonly string[];
  /** Whether the gateways are authoritative for the catalog, so that checks of other nodes are updated at the gateways. */
  readonly ownsCatalog: boolean;
}

/**
 * What a twin becomes when sessions leave Consul: a session with its TTL and checks. `writer` is the gateway that must write
 * it, since a session ends with its writer's `serfHealth`. Undefined: Consul still updates its checks, or has
 * prepared queries that end with it, so it stays a twin. `ended`: its node is that of a gateway that has left.
 */
export function movedSession(
  paired: SessionValue,
  { view, gateways, copier, servers, ownsCatalog }: MovingFacts,
): { readonly writer: string; readonly session: SessionValue } | 'ended' | undefined {
  const { paired: _, atSource, sourceNode = '', ...twin } = paired;
  if (atSource === undefined) return undefined;
  const queries = ownsCatalog ? [] : [...view.byIndex(Kind.preparedQuery, twin.id)];
  if (queries.some(({ value }) => value !== null)) return undefined;
  const { ttl, serviceChecks } = atSource;
  const session = (name: string, nodeChecks: readonly string[]): SessionValue => ({
    ...twin,
    node: name,
    ttl,
    nodeChecks,
    serviceChecks: serviceChecks.length === 0 ? null : serviceChecks.map((id) => ({ id, namespace: '' })),
  });
  const own = ownerAtConsul(sourceNode, atSource.nodeChecks, { view, gateways: () => gateways });
  if (own !== undefined) {
    const nodeChecks = atSource.nodeChecks.map((id) => (id === gatewayHealthCheck ? 'serfHealth' : id));
    const isGateway = gateways.some(({ nodeName }) => nodeName === own);
    return { writer: isGateway ? own : copier, session: session(own, nodeChecks) };
  }
  if (sourceNode.startsWith(gatewayNodePrefix) && hasLeft(view, sourceNode.slice(gatewayNodePrefix.length)))
    return 'ended';
  if (atSource.nodeChecks.includes(gatewayHealthCheck) && hasLeft(view, sourceNode)) return 'ended';
  // Consul's servers will be turned off, and a session must not end with them.
  const node = getNode(view, sourceNode);
  const isOnServer = node !== undefined && servers.includes(nodeValue(node).id);
  const nodeChecks = atSource.nodeChecks.filter((id) => !isOnServer || id !== 'serfHealth');
  const checks = [...nodeChecks, ...serviceChecks];
  const isNodeAtGateways = ownsCatalog && node !== undefined;
  if (checks.length === 0) {
    return {
      writer: copier,
      session: { ...session(isNodeAtGateways && !isOnServer ? sourceNode : copier, []), sourceNode },
    };
  }
  const hasChecks = isNodeAtGateways && checks.every((id) => findCheck(view, sourceNode, id) !== undefined);
  return hasChecks ? { writer: copier, session: session(sourceNode, nodeChecks) } : undefined;
}

/** A gateway that has just started may not know a member yet, so only the catalog tells. */
function hasLeft(view: ReadView, nodeName: string): boolean {
  return view.get(Kind.node, catalogKey(nodeName))?.value === null;
}
