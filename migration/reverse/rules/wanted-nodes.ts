import { gatewayNodeMeta, gatewayNodePrefix } from '../../consul/rules/gateway-names.ts';
import { gatewayHealthCheck, isSharedNode } from '../../consul/rules/gateway-nodes.ts';
import { renderCheck, renderNodeService } from '../../../compat/wire/catalog-json.ts';
import { isJsonObject, type JsonObject, type JsonValue } from '../../../compat/wire/go-json.ts';
import { forEach, type Steps } from '../../../src/kernel/steps.ts';
import { hasOwnName, isAttachedNode, isKeptNode } from '../../../src/state/catalog/attached-nodes.ts';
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
import { rowsInPages } from '../../../src/state/scan-rows.ts';
import type { CatalogKind } from '../../consul/rules/canonical.ts';

const deadOutput = 'Agent not live or unreachable';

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
  /** Set for a host that has kept its node at Consul: see kept-node.ts. */
  readonly kept?: { readonly isAlive: boolean };
  /** Set for a new host that has its own name at Consul: see own-name.ts. */
  readonly hasOwnName?: true;
  /** The entries that are still Consul's own, as `entryKey` names them. They are sent only if Consul has lost them. */
  readonly copies?: ReadonlySet<string>;
  /** The services and checks that were deregistered at the gateways, services first. */
  readonly removed?: readonly { readonly kind: 'service' | 'check'; readonly id: string }[];
}

/** Names an entry among those of its node. Consul compares ids without case. */
export function entryKey(kind: CatalogKind, id = ''): string {
  return `${kind} ${id.toLowerCase()}`;
}

/**
 * The node of a gateway, with the services of its agent. Its name is not the gateway's own: an agent of Consul may still
 * have that name, and would remove within a minute what it does not know.
 */
export function gatewayNode(
  view: ReadView,
  { nodeName, alive }: { readonly nodeName: string; readonly alive: boolean },
): WantedNode | undefined {
  return isSharedNode(view, nodeName) ? undefined : exportedNode(view, nodeName, alive, 'prefixed');
}

function exportedNode(
  view: ReadView,
  nodeName: string,
  alive: boolean,
  mode: 'prefixed' | 'kept' | 'new',
): WantedNode | undefined {
  const isKept = mode === 'kept';
  const row = getNode(view, nodeName);
  if (row === undefined) return undefined;
  const value = nodeValue(row);
  const name = mode === 'prefixed' ? gatewayNodePrefix + nodeName : nodeName;
  // As for external services: no agent reports the health of this node, so it is registered as a check.
  const Meta = { ...value.meta, 'external-node': 'true', [gatewayNodeMeta]: nodeName };
  const checkRows = [...checksOfNode(view, nodeName)].filter((each) => each.value !== null);
  const checks = entries(checkRows, name, (each) => checkValue(each).checkId);
  const checkIndexes = new Map(checkRows.map((each) => [checkValue(each).checkId, each.modifyIndex]));
  // Consul deregisters a node with this check that is no member of its gossip pool.
  checks.delete('serfHealth');
  // Programs such as Fabio know a dead node only by `serfHealth`, so its other checks must say it.
  for (const [id, check] of checks)
    if (!alive && check['Status'] !== 'critical')
      checks.set(id, { ...check, Status: 'critical', Output: deadOutput });
  checks.set(gatewayHealthCheck, {
    Node: name,
    CheckID: gatewayHealthCheck,
    Name: `Gateway ${nodeName} answers`,
    // The gateway's serfHealth is updated a moment after its membership. Using it would end the first sessions of a gateway that
    // has just come back.
    Status: alive ? 'passing' : 'critical',
    Output: alive ? 'Agent alive and reachable' : deadOutput,
  });
  const services = entries(servicesOfNode(view, nodeName), name, (each) => serviceValue(each).id);
  for (const [id, service] of services) if (service['Service'] === 'consul') services.delete(id);
  const node = {
    Node: name,
    Address: value.address,
    TaggedAddresses: value.taggedAddresses,
    // With another name, the ID would make Consul delete the host's own node.
    ...(isKept ? { ID: value.id, NodeMeta: value.meta } : { NodeMeta: Meta }),
    ...localityOf(value),
  };
  return {
    name,
    node,
    services,
    checks,
    checkIndexes,
    ...(isKept && { kept: { isAlive: alive } }),
    ...(mode === 'new' && { hasOwnName: true as const }),
  };
}

/** The same for a light agent. Undefined: the node is none. */
export function lightAgentNode(view: ReadView, nodeName: string): WantedNode | undefined {
  const row = isAttachedNode(view, nodeName) ? getNode(view, nodeName) : undefined;
  const alive = serfHealth(view, nodeName)?.status !== 'critical';
  const isKept = isKeptNode(view, nodeName);
  // The node's row arrives last. Until then some of its checks may be missing, and removing one at Consul would end sessions.
  if (row === undefined || (isKept && !isGatewayVersion(row))) return undefined;
  const mode = isKept ? 'kept' : hasOwnName(view, nodeName) ? 'new' : 'prefixed';
  return exportedNode(view, nodeValue(row).node, alive, mode);
}

/** The nodes on which something was registered, changed or removed at the gateways. `isOwnedByGateways`: whether a row was written at the gateways. */
export function* changedNodeNames(
  view: ReadView,
  isOwnedByGateways: (row: Row) => boolean,
): Steps<ReadonlySet<string>> {
  const names = new Set<string>();
  for (const kind of [Kind.node, Kind.service, Kind.check]) {
    yield* forEach(rowsInPages(view, kind), (row) => {
      if (!isGatewayVersion(row) && isOwnedByGateways(row))
        names.add(row.key.split(keySeparator, 1)[0] ?? '');
    });
  }
  return names;
}

/** One of those nodes, which Consul needs for a rollback. Undefined: nothing has changed on it. */
export function changedNode(
  view: RowView,
  name: string,
  isOwnedByGateways: (row: Row) => boolean,
): WantedNode | 'removed' | undefined {
  const isChanged = (row: Row): boolean => !isGatewayVersion(row) && isOwnedByGateways(row);
  const own = view.get(Kind.node, name);
  if (!own?.value) return own !== undefined && isChanged(own) ? 'removed' : undefined;
  const parts = [...servicesOfNode(view, name), ...checksOfNode(view, name)];
  if (![own, ...parts].some(isChanged)) return undefined;
  const copies = new Set(isChanged(own) ? [] : [entryKey('node')]);
  const removed: NonNullable<WantedNode['removed']>[number][] = [];
  for (const row of parts) {
    const [kind, id] = [
      row.kind === Kind.service ? 'service' : 'check',
      row.key.slice(name.length + 1),
    ] as const;
    if (!isChanged(row)) copies.add(entryKey(kind, id));
    else if (row.value === null) removed.push({ kind, id });
  }
  return { ...wantedNode(view, nodeValue(own)), copies, removed };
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
    checks: entries(checksOfNode(view, name), name, (each) => checkValue(each).checkId, true),
  };
}

function localityOf({ locality }: NodeValue): JsonObject {
  return locality === undefined ? {} : { Locality: JSON.parse(locality) as JsonObject };
}

/**
 * `hasTiming`: with a check's `Interval` and `Timeout`. A Consul before 1.10 refuses them, which would cost a second request for
 * each result of an agent's check.
 */
function entries(
  rows: Iterable<Row>,
  node: string,
  idOf: (row: Row) => string,
  hasTiming = false,
): Map<string, JsonObject> {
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
    for (const name of ['CreateIndex', 'ModifyIndex']) delete entry[name];
    for (const name of ['Interval', 'Timeout']) if (!hasTiming || entry[name] === '') delete entry[name];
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
