import { bytesEqual } from '../../kernel/codec.ts';
import { Kind, ownNodeTerm } from '../kinds.ts';
import { refused } from '../refusal.ts';
import type { Row, RowView } from '../store.ts';
import { encodeValue, type CheckValue, type NodeValue, type ServiceValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';
import {
  checksOfNode,
  checkValue,
  getCheck,
  getNode,
  getNodeById,
  getService,
  livePartsOfNode,
  nodeValue,
  servicesOfNode,
  serviceValue,
  type CatalogOutcome,
} from './catalog.ts';
import { coordinatesOfNode, type Coordinate } from './coordinates.ts';
import { serfHealth } from './find-check.ts';
import { catalogKey } from './key.ts';
import { firstTimelineOf, generationOf, isGatewayVersion } from './own-node-version.ts';
import { applyCatalogSideEffects } from './side-effects.ts';

// The node of a light agent. The gateway that the agent is attached to writes its rows, under `ownNodeTerm` and the generation
// of the attachment. Each attachment has a higher generation than the ones before, so the newest wins on every replica, whatever
// the gateways' clocks say. Its serfHealth is a replicated check, and the writer of that row is the node's gateway.

/** All that a host has in the catalog, except its serfHealth. */
export interface HostEntries {
  readonly node: NodeValue;
  readonly services: readonly ServiceValue[];
  readonly checks: readonly CheckValue[];
}

/** Ids of services and of checks. */
export interface Additions {
  readonly services: readonly string[];
  readonly checks: readonly string[];
}

interface Publish {
  readonly kind: 'attached-node';
  /** `attach` needs a generation above all rows of the node. `update` needs the newest one. */
  readonly op: 'attach' | 'update';
  readonly generation: number;
  readonly entries: HostEntries;
  readonly health: CheckValue;
  /** If omitted: the node's coordinate stays as it is. */
  readonly coordinate?: Coordinate;
  /** Ids of the services whose tags the host has just changed. Others with EnableTagOverride keep the catalog's tags. */
  readonly retagged: readonly string[];
  /** The host has no token, so what has been deregistered is left out, and the node keeps its reconnect timeout. */
  readonly onlyExisting?: boolean;
  /** Of the entries that the catalog lacks, only these are added. If omitted: all. */
  readonly additions?: Additions;
}

/** Replaces a serfHealth that this gateway wrote. Nothing happens if another gateway has the node by now. */
interface Fail {
  readonly kind: 'attached-node';
  readonly op: 'fail';
  /** Set to replace the serfHealth of this generation, whichever gateway wrote it. */
  readonly generation?: number;
  readonly health: CheckValue;
}

/** Removes the node. Nothing happens if a later generation has it. */
interface Remove {
  readonly kind: 'attached-node';
  readonly op: 'remove';
  readonly node: string;
  readonly generation: number;
}

/** Any gateway applies these itself. A generation that is too low is refused with status 409. */
export type AttachedNodeCommand = Publish | Fail | Remove;

type NodeIdentity = Pick<NodeValue, 'node' | 'id' | 'address'>;

const done: CatalogOutcome = { kind: 'catalog' };

const healthKey = (node: string): string => catalogKey(node, 'serfHealth');

/** The replicated serfHealth of a light agent's node; undefined for all other nodes. */
export function attachedHealth(view: RowView, node: string): Row | undefined {
  const row = view.get(Kind.check, healthKey(node));
  return row?.value && isGatewayVersion(row) ? row : undefined;
}

/** The region where a light agent's host belongs. Undefined: it is no such node, or its row is from release 0.7. */
export function homeRegion(view: RowView, node: string): string | undefined {
  const health = attachedHealth(view, node);
  return health && checkValue(health).home;
}

export function isAttachedNode(view: RowView, node: string): boolean {
  return attachedHealth(view, node) !== undefined;
}

/** Whether the node is that of a light agent which has kept its own node at Consul. */
export function isKeptNode(view: RowView, node: string): boolean {
  const health = attachedHealth(view, node);
  return health !== undefined && checkValue(health).keepsNode === true;
}

/** Whether the node is that of a new host, which the gateways register at Consul under its own name. */
export function hasOwnName(view: RowView, node: string): boolean {
  const health = attachedHealth(view, node);
  return health !== undefined && checkValue(health).hasOwnName === true;
}

/** Why a host could not attach with this node. */
export function attachProblem(view: RowView, node: NodeIdentity): string | undefined {
  return gatewayProblem(view, node) ?? nameProblem(view, node);
}

/** The nodes of all light agents of the datacenter, failed ones included, ordered by name. */
export function* attachedNodes(view: RowView): Iterable<{ readonly node: NodeValue; readonly health: Row }> {
  for (const row of view.live(Kind.node)) {
    const health = isGatewayVersion(row) ? attachedHealth(view, row.key) : undefined;
    if (health !== undefined) yield { node: nodeValue(row), health };
  }
}

/** The replicated rows of a node, tombstones included. */
export function rowsOfNode(view: RowView, node: string): readonly Row[] {
  const own = view.get(Kind.node, catalogKey(node));
  const parts = [
    ...servicesOfNode(view, node),
    ...checksOfNode(view, node),
    ...coordinatesOfNode(view, node),
  ];
  return own === undefined ? parts : [...parts, own];
}

/** The highest generation among these rows; 0 if they have none. */
export function highestGeneration(rows: readonly Row[]): number {
  return rows.reduce(
    (highest, row) => Math.max(highest, row.term === ownNodeTerm ? generationOf(row) : 0),
    0,
  );
}

export function applyAttachedNode(scope: WriteScope, command: AttachedNodeCommand): CatalogOutcome {
  switch (command.op) {
    case 'attach':
    case 'update':
      if (command.onlyExisting === true) return publishExisting(scope, command);
      return publish(scope, { ...command, entries: limited(scope.view, command.entries, command.additions) });
    case 'fail': {
      const existing = attachedHealth(scope.view, command.health.node);
      const { generation } = command;
      if (
        existing === undefined ||
        (generation === undefined ? !scope.isOwn(existing) : generationOf(existing) !== generation)
      )
        return done;
      write(scope, existing.timeline, { ...existing, value: encodeValue(command.health) });
      return done;
    }
    case 'remove': {
      const timeline = firstTimelineOf(command.generation);
      if (isAbove(scope.view.get(Kind.check, healthKey(command.node)), timeline)) return done;
      for (const row of rowsOfNode(scope.view, command.node)) {
        if (row.value !== null && !isAbove(row, timeline)) write(scope, timeline, { ...row, value: null });
      }
      scope.delete(Kind.memberHealth, healthKey(command.node));
      return done;
    }
  }
}

type Wanted = Pick<Row, 'kind' | 'key' | 'value' | 'ix'>;

/**
 * Writes what differs. A move to another gateway therefore costs one row, and the coordinate. Rows that were copied from a
 * Consul agent of this name are rewritten even if they are equal, so that Consul's deletions no longer reach them.
 */
function publish(scope: WriteScope, command: Publish): CatalogOutcome {
  const { view } = scope;
  const { node } = command.entries;
  const timeline = firstTimelineOf(command.generation);
  const rows = command.op === 'attach' ? rowsOfNode(view, node.node) : rowsToUpdate(view, command);
  const problem = command.op === 'attach' ? attachProblem(view, node) : gatewayProblem(view, node);
  if (problem !== undefined) return refused(problem);
  if (isOutdated(scope, command, rows)) return refused('the node has a later attachment', 409);
  const unwanted = new Map(rows.map((row) => [`${row.kind} ${row.key}`, row]));
  for (const wanted of wantedRows(view, command)) {
    const existing = unwanted.get(`${wanted.kind} ${wanted.key}`);
    unwanted.delete(`${wanted.kind} ${wanted.key}`);
    const isHealth = wanted.kind === Kind.check && wanted.key === healthKey(node.node);
    const isEqual =
      existing?.value && isGatewayVersion(existing) && bytesEqual(existing.value, wanted.value as Uint8Array);
    if (!isEqual || (isHealth && existing.timeline < timeline)) write(scope, timeline, wanted);
  }
  for (const row of unwanted.values()) {
    if (row.value !== null && row.kind !== Kind.coordinate) write(scope, timeline, { ...row, value: null });
  }
  // The node was shown as critical because its previous gateway had failed.
  scope.delete(Kind.memberHealth, healthKey(node.node));
  return done;
}

function publishExisting(scope: WriteScope, command: Publish): CatalogOutcome {
  const { view } = scope;
  const { node } = command.entries;
  if (getNode(view, node.node) === undefined)
    return refused('the node was deregistered, and only a token can register it again');
  const entries = limited(view, command.entries, { services: [], checks: [] });
  // A host's secret cannot lengthen its own life, nor claim a node at Consul.
  const existing = attachedHealth(view, node.node);
  const { reconnect, keepsNode } = existing === undefined ? {} : checkValue(existing);
  const { reconnect: _requested, keepsNode: _claimed, ...asked } = command.health;
  const health = { ...asked, ...(reconnect && { reconnect }), ...(keepsNode && { keepsNode }) };
  return publish(scope, { ...command, entries, health });
}

/** The entries that the catalog has, or may get. A check needs its service. */
function limited(view: RowView, entries: HostEntries, additions: Additions | undefined): HostEntries {
  if (additions === undefined) return entries;
  const { node } = entries.node;
  const [newServices, newChecks] = [new Set(additions.services), new Set(additions.checks)];
  const services = entries.services.filter(({ id }) => newServices.has(id) || getService(view, node, id));
  const ids = new Set(['', ...services.map(({ id }) => id.toLowerCase())]);
  const checks = entries.checks.filter(
    ({ checkId, serviceId }) =>
      ids.has(serviceId.toLowerCase()) && (newChecks.has(checkId) || getCheck(view, node, checkId)),
  );
  return { node: entries.node, services, checks };
}

/** The live rows of a node, and the tombstones that an update replaces. A host may have thousands of others. */
function rowsToUpdate(view: RowView, { entries, health }: Publish): readonly Row[] {
  const { node } = entries.node;
  const named = [
    ...entries.services.map(({ id }) => view.get(Kind.service, catalogKey(node, id))),
    ...[health, ...entries.checks].map(({ checkId }) => view.get(Kind.check, catalogKey(node, checkId))),
  ];
  return [
    ...livePartsOfNode(view, Kind.service, node),
    ...livePartsOfNode(view, Kind.check, node),
    ...coordinatesOfNode(view, node),
    ...named.filter((row) => row?.value === null),
    view.get(Kind.node, catalogKey(node)),
  ].filter((row) => row !== undefined);
}

/** Two gateways that were cut off from each other can have the same generation. Both give it up, or they would fight. */
function isOutdated(scope: WriteScope, { op, generation, entries }: Publish, rows: readonly Row[]): boolean {
  if (op === 'attach') return highestGeneration(rows) >= generation;
  const timeline = firstTimelineOf(generation);
  const health = attachedHealth(scope.view, entries.node.node);
  return (
    rows.some((row) => isAbove(row, timeline)) || (health?.timeline === timeline && !scope.isOwn(health))
  );
}

function isAbove(row: Row | undefined, timeline: number): boolean {
  return row?.term === ownNodeTerm && row.timeline > timeline;
}

/** The node comes last: on other replicas, a large node then appears with all of its checks. */
function* wantedRows(view: RowView, { entries, health, coordinate, retagged }: Publish): Iterable<Wanted> {
  const { node } = entries.node;
  const services = new Map(
    entries.services.map((service) => {
      const keepsTags = service.enableTagOverride && !retagged.includes(service.id);
      const existing = keepsTags ? getService(view, node, service.id) : undefined;
      return [
        service.id.toLowerCase(),
        existing ? { ...service, tags: serviceValue(existing).tags } : service,
      ];
    }),
  );
  for (const check of [health, ...entries.checks]) {
    const service = services.get(check.serviceId.toLowerCase());
    const value = encodeValue({
      ...check,
      serviceName: service?.service ?? '',
      serviceTags: service?.tags ?? [],
    });
    const ix = service?.service.toLowerCase() ?? null;
    yield { kind: Kind.check, key: catalogKey(node, check.checkId), value, ix };
  }
  for (const service of services.values()) {
    const ix = service.service.toLowerCase();
    yield { kind: Kind.service, key: catalogKey(node, service.id), value: encodeValue(service), ix };
  }
  const key = catalogKey(node);
  if (coordinate !== undefined)
    yield { kind: Kind.coordinate, key, value: encodeValue({ node, segment: '', ...coordinate }), ix: null };
  yield { kind: Kind.node, key, value: encodeValue(entries.node), ix: entries.node.id.toLowerCase() };
}

function write(scope: WriteScope, timeline: number, { kind, key, value, ix }: Wanted): void {
  const existing = scope.view.get(kind, key);
  // A side effect has written it in this scope already.
  if (existing?.term === ownNodeTerm && existing.timeline === timeline && existing.stamp === scope.stamp)
    return;
  const version = { term: ownNodeTerm, timeline, stamp: scope.stamp };
  // The serfHealth of a host is born at its first attachment, also if Consul's agent had one.
  const isFirstHealth =
    kind === Kind.check && key.endsWith(healthKey('')) && !(existing && isGatewayVersion(existing));
  const born = existing?.value && !isFirstHealth ? existing.born : scope.stamp;
  applyCatalogSideEffects(scope, existing, scope.putVersion(kind, key, version, value, ix, born));
}

function gatewayProblem(view: RowView, { node }: NodeIdentity): string | undefined {
  const member = view.get(Kind.memberHealth, healthKey(node));
  return member?.value && checkValue(member).status !== 'critical'
    ? `node name ${JSON.stringify(node)} belongs to a running gateway: stop that one, or set another node_name`
    : undefined;
}

/** Hosts that were cloned with their name or their data directory would overwrite each other. */
function nameProblem(view: RowView, node: NodeIdentity): string | undefined {
  for (const row of [getNode(view, node.node), getNodeById(view, node.id)]) {
    const holder = row && nodeValue(row);
    if (holder === undefined || holder.id === '') continue;
    const isSame =
      row?.key === catalogKey(node.node) &&
      holder.id.toLowerCase() === node.id.toLowerCase() &&
      holder.address === node.address;
    if (isSame || (serfHealth(view, holder.node)?.status ?? 'critical') === 'critical') continue;
    return (
      `node ${JSON.stringify(holder.node)} is alive with id ${holder.id} at ${holder.address}: stop that agent, or give ` +
      'this host its own node_name and node id (the file node-id in data_dir)'
    );
  }
  return undefined;
}
