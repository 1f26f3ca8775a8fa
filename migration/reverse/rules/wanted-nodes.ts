import { gatewayNodeMeta, gatewayNodePrefix } from '../../consul/rules/gateway-names.ts';
import { gatewayHealthCheck } from '../../consul/rules/gateway-nodes.ts';
import { renderCheck, renderNodeService } from '../../../compat/wire/catalog-json.ts';
import { isJsonObject, type JsonObject, type JsonValue } from '../../../compat/wire/go-json.ts';
import { forEach, type Steps } from '../../../src/kernel/steps.ts';
import { isAttachedNode } from '../../../src/state/catalog/attached-nodes.ts';
import { serfHealth } from '../../../src/state/catalog/find-check.ts';
import { keySeparator } from '../../../src/state/catalog/key.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { isGatewayVersion } from '../../../src/state/catalog/own-node-version.ts';
import {
  checksOfNode,
  checkValue,
  getNode,
  nodeValue,
  servicesOfNode,
  serviceValue,
} from '../../../src/state/catalog/catalog.ts';
import { decodeJsonBody } from '../../../compat/wire/json-body.ts';
import type { ReadView, Row, RowView } from '../../../src/state/store.ts';
import type { NodeValue } from '../../../src/state/values.ts';

/** A node as Consul is to show it. */
export interface WantedNode {
  readonly name: string;
  /** The body of `/v1/catalog/register`, without services and checks. */
  readonly node: JsonObject;
  /** By id. */
  readonly services: ReadonlyMap<string, JsonObject>;
  readonly checks: ReadonlyMap<string, JsonObject>;
  /**
   * The modify index of each check, on nodes that sessions register too. A check that changed and changed back must be sent
   * again: a session may have registered the status in between.
   */
  readonly checkIndexes?: ReadonlyMap<string, number>;
}

/**
 * The node of a gateway, with the services of its agent. Its name is not the gateway's own: an agent of Consul may still
 * have that name, and would remove within a minute what it does not know.
 */
export function gatewayNode(
  view: ReadView,
  { nodeName, alive }: { readonly nodeName: string; readonly alive: boolean },
): WantedNode | undefined {
  const row = getNode(view, nodeName);
  if (row === undefined) return undefined;
  const value = nodeValue(row);
  const name = `${gatewayNodePrefix}${nodeName}`;
  // As for external services: no agent reports the health of this node, so it is registered as a check.
  const Meta = { ...value.meta, 'external-node': 'true', [gatewayNodeMeta]: nodeName };
  const checkRows = [...checksOfNode(view, nodeName)].filter((each) => each.value !== null);
  const checks = entries(checkRows, name, (each) => checkValue(each).checkId);
  const checkIndexes = new Map(checkRows.map((each) => [checkValue(each).checkId, each.modifyIndex]));
  // Consul deregisters a node with this check that is no member of its gossip pool.
  checks.delete('serfHealth');
  checks.set(gatewayHealthCheck, {
    Node: name,
    CheckID: gatewayHealthCheck,
    Name: `Gateway ${nodeName} answers`,
    // The gateway's serfHealth is updated a moment after its membership. Using it would end the first sessions of a gateway that
    // has just come back.
    Status: alive ? 'passing' : 'critical',
    Output: alive ? 'Agent alive and reachable' : 'Agent not live or unreachable',
  });
  const services = entries(servicesOfNode(view, nodeName), name, (each) => serviceValue(each).id);
  for (const [id, service] of services) if (service['Service'] === 'consul') services.delete(id);
  const node = {
    Node: name,
    Address: value.address,
    TaggedAddresses: value.taggedAddresses,
    NodeMeta: Meta,
    ...localityOf(value),
  };
  return { name, node, services, checks, checkIndexes };
}

/** The same for a light agent. Undefined: the node is none. */
export function lightAgentNode(view: ReadView, nodeName: string): WantedNode | undefined {
  const row = isAttachedNode(view, nodeName) ? getNode(view, nodeName) : undefined;
  const alive = serfHealth(view, nodeName)?.status !== 'critical';
  return row && gatewayNode(view, { nodeName: nodeValue(row).node, alive });
}

/**
 * The nodes that were registered, changed or removed at the gateways after the catalog's cutover. Consul needs them for a
 * rollback. `isHere`: whether a row was written at the gateways.
 */
export function* changedHere(
  view: ReadView,
  isHere: (row: Row) => boolean,
): Steps<{ readonly nodes: readonly WantedNode[]; readonly removed: readonly RemovedEntry[] }> {
  const kinds = [Kind.node, Kind.service, Kind.check];
  const snapshot = view.snapshot();
  try {
    const changed = new Set<string>();
    const removed: RemovedEntry[] = [];
    for (const kind of kinds) {
      yield* forEach(snapshot.range(kind, '', undefined), (row) => {
        if (isGatewayVersion(row) || !isHere(row)) return;
        const [node = '', id = ''] = row.key.split(keySeparator);
        if (row.value === null) removed.push({ node, kind, id });
        else changed.add(node);
      });
    }
    const nodes: WantedNode[] = [];
    yield* forEach(changed, (node) => {
      const holder = getNode(snapshot, node);
      if (holder !== undefined) nodes.push(wantedNode(snapshot, nodeValue(holder)));
    });
    return { nodes, removed };
  } finally {
    snapshot.close();
  }
}

export interface RemovedEntry {
  /** In lower case, as registers have it. */
  readonly node: string;
  readonly kind: typeof Kind.node | typeof Kind.service | typeof Kind.check;
  readonly id: string;
}

function wantedNode(view: RowView, value: NodeValue): WantedNode {
  const { node: name, id, address, taggedAddresses, meta } = value;
  return {
    name,
    node: {
      Node: name,
      ID: id,
      Address: address,
      TaggedAddresses: taggedAddresses,
      NodeMeta: meta,
      ...localityOf(value),
    },
    services: entries(servicesOfNode(view, name), name, (each) => serviceValue(each).id),
    checks: entries(checksOfNode(view, name), name, (each) => checkValue(each).checkId),
  };
}

function localityOf({ locality }: NodeValue): JsonObject {
  return locality === undefined ? {} : { Locality: JSON.parse(locality) as JsonObject };
}

/** Fields that a registration must not have. */
const unregistered = ['CreateIndex', 'ModifyIndex', 'Interval', 'Timeout'];

function entries(rows: Iterable<Row>, node: string, idOf: (row: Row) => string): Map<string, JsonObject> {
  const found = new Map<string, JsonObject>();
  for (const row of rows) {
    if (row.value === null) continue;
    const text =
      row.kind === Kind.service
        ? renderNodeService(serviceValue(row), row)
        : renderCheck({ ...checkValue(row), node }, row);
    const parsed = decodeJsonBody(Buffer.from(text));
    if (!parsed.ok || !isJsonObject(parsed.value)) continue;
    const entry: Record<string, JsonValue> = { ...parsed.value };
    for (const name of unregistered) delete entry[name];
    const { TaggedAddresses: addresses } = entry;
    if (addresses !== undefined && isJsonObject(addresses)) {
      // Consul since 1.11 gives services of its mesh this address itself.
      const { 'consul-virtual': _, ...others } = addresses;
      entry['TaggedAddresses'] = others;
    }
    found.set(idOf(row), entry);
  }
  return found;
}
