import { bytesEqual } from '../../src/kernel/codec.ts';
import {
  checkValue,
  getCheck,
  getNode,
  getNodeById,
  getService,
  nodeValue,
  livePartsOfNode,
  serviceValue,
  type CatalogCommand,
  type CatalogRegister,
} from '../../src/state/catalog/catalog.ts';
import { coordinateSet, type Coordinate } from '../../src/state/catalog/coordinates.ts';
import { Kind } from '../../src/state/kinds.ts';
import type { ReadView, Row } from '../../src/state/store.ts';
import { catalogKey } from '../../src/state/catalog/key.ts';
import { isGatewayVersion } from '../../src/state/catalog/own-node-version.ts';
import { encodeValue, type CheckValue, type NodeValue, type ServiceValue } from '../../src/state/values.ts';
import { aliveHealth } from './own-catalog-entries.ts';

/** What the catalog should hold for the agent's node. */
export interface WantedCatalog {
  readonly node: NodeValue;
  /** Sorted by id, with the service `consul`. */
  readonly services: readonly ServiceValue[];
  /** Sorted by id, with the names and tags of their services. */
  readonly checks: readonly CheckValue[];
  /** The coordinate to write if the node has none; undefined if coordinates are disabled. */
  readonly coordinate: Coordinate | undefined;
  /** False for a light agent, whose store has no other writer. */
  readonly isGateway: boolean;
}

/**
 * The commands that make the catalog's entries of the agent's own node equal to the agent's state (Consul's
 * anti-entropy). Missing and different entries are written; entries that the agent does not know are removed.
 */
export function catalogDiff(view: ReadView, wanted: WantedCatalog): readonly CatalogCommand[] {
  const { node } = wanted;
  return [
    ...nodeCommands(view, wanted),
    ...unknownEntryCommands(view, wanted),
    ...wanted.services
      .filter((service) => !isPublished(getService(view, node.node, service.id), service, wanted))
      .map((service) => registerCommand(node, service, [])),
    ...wanted.checks
      .filter((check) => !isPublished(getCheck(view, node.node, check.checkId), check, wanted))
      .map((check) => registerCommand(node, undefined, [check])),
    ...coordinateCommands(view, wanted),
  ];
}

/** Writes a coordinate only if there is none: `?near=_agent` and `consul rtt` need one. */
function coordinateCommands(
  view: ReadView,
  { node: { node }, coordinate }: WantedCatalog,
): readonly CatalogCommand[] {
  if (coordinate === undefined || coordinateSet(view, node).size > 0) return [];
  return [{ kind: 'coordinate-update', coordinate: { node, segment: '', ...coordinate } }];
}

function isEncodingOf(bytes: Uint8Array | null | undefined, value: object): boolean {
  return bytes !== null && bytes !== undefined && bytesEqual(bytes, encodeValue(value));
}

/** A copy from Consul is written again even if it is equal. Only the version tells other gateways that this one has the entry. */
function isPublished(row: Row | undefined, value: object, { isGateway }: WantedCatalog): boolean {
  return row !== undefined && isEncodingOf(row.value, value) && (!isGateway || isGatewayVersion(row));
}

const serfHealthId = 'serfHealth';

/**
 * Registers the node and its serfHealth. If the name or the id is still taken by an earlier registration, that one
 * loses its serfHealth first: the catalog would otherwise protect it as a live node.
 */
function nodeCommands(view: ReadView, wanted: WantedCatalog): readonly CatalogCommand[] {
  const { node } = wanted;
  const commands: CatalogCommand[] = [];
  const sameName = getNode(view, node.node);
  if (!isPublished(sameName, node, wanted)) {
    if (sameName !== undefined && nodeValue(sameName).id.toLowerCase() !== node.id.toLowerCase()) {
      commands.push({ kind: 'member-health', node: node.node, check: undefined });
      // A copied Consul agent of this name may still have a passing check.
      if (getCheck(view, node.node, serfHealthId) !== undefined)
        commands.push(deregisterCommand(node.node, '', serfHealthId));
    }
    const sameId = getNodeById(view, node.id);
    if (sameId !== undefined) {
      const before = nodeValue(sameId).node;
      if (before.toLowerCase() !== node.node.toLowerCase()) {
        commands.push({ kind: 'member-health', node: before, check: undefined });
      }
    }
    commands.push({ kind: 'catalog-register', node, skipNodeUpdate: false, checks: [] });
  }
  const alive = aliveHealth(node.node);
  const health = view.get(Kind.memberHealth, catalogKey(node.node, alive.checkId));
  if (commands.length > 0 || !isEncodingOf(health?.value, alive)) {
    commands.push({ kind: 'member-health', node: node.node, check: alive });
  }
  return commands;
}

function unknownEntryCommands(view: ReadView, wanted: WantedCatalog): readonly CatalogCommand[] {
  const { node } = wanted.node;
  const commands: CatalogCommand[] = [];
  const serviceIds = new Set(wanted.services.map(({ id }) => id.toLowerCase()));
  const goneServices = new Set<string>();
  for (const row of livePartsOfNode(view, Kind.service, node)) {
    if (row.value === null) continue;
    const { id } = serviceValue(row);
    if (serviceIds.has(id.toLowerCase())) continue;
    goneServices.add(id.toLowerCase());
    commands.push(deregisterCommand(node, id, ''));
  }
  const checkIds = new Set(wanted.checks.map(({ checkId }) => checkId.toLowerCase()));
  for (const row of livePartsOfNode(view, Kind.check, node)) {
    if (row.value === null) continue;
    const { checkId, serviceId } = checkValue(row);
    // Removing a service removes its checks. A check that is still wanted is written afterwards.
    if (checkIds.has(checkId.toLowerCase()) || goneServices.has(serviceId.toLowerCase())) continue;
    commands.push(deregisterCommand(node, '', checkId));
  }
  return commands;
}

/** Registers a service or checks on an existing node. */
export function registerCommand(
  node: NodeValue,
  service: ServiceValue | undefined,
  checks: readonly CheckValue[],
): CatalogRegister {
  return {
    kind: 'catalog-register',
    node,
    skipNodeUpdate: true,
    ...(service === undefined ? {} : { service }),
    checks,
  };
}

export function deregisterCommand(node: string, serviceId: string, checkId: string): CatalogCommand {
  return { kind: 'catalog-deregister', node, serviceId, checkId };
}
