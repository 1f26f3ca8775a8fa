import type { Steps } from '../../kernel/steps.ts';
import { compareUtf8 } from '../../kernel/utf8-order.ts';
import { checkValue, getNode, keysOfNode, livePartsOfNode, nodeValue, serviceValue } from './catalog.ts';
import type { Dependencies } from '../topics.ts';
import { Kind } from '../kinds.ts';
import type { NodePart, Row, RowView, Snapshot } from '../store.ts';
import { topic } from '../topics.ts';
import { catalogKey } from './key.ts';
import {
  allRows,
  projectedHealth,
  rowsOfService,
  storedHealth,
  valueOf,
  type HealthRows,
} from './projections.ts';
import type { CheckValue, NodeValue, ServiceValue } from '../values.ts';

// Reads of the catalog. Each collects the index of its response: the highest modify index of the rows that the
// response depends on, with tombstones and index floors. So the index grows with every change of the response and with
// no other. Where no such row ever was, it is the index of the table. They take a step for each row, so their view
// has to be a snapshot.

/** The highest index of the rows looked at so far. */
export class IndexMax {
  #value = 0;

  add(row: { readonly modifyIndex: number } | undefined): void {
    if (row !== undefined && row.modifyIndex > this.#value) this.#value = row.modifyIndex;
  }

  /** The same rows. Each is added when it is read. */
  *adding(rows: Iterable<Row>): Iterable<Row> {
    for (const row of rows) {
      this.add(row);
      yield row;
    }
  }

  raise(index: number): void {
    if (index > this.#value) this.#value = index;
  }

  /** The index, or that of the tables when there was no row. */
  orTableIndex(view: RowView, ...kinds: readonly Kind[]): number {
    return this.#value > 0 ? this.#value : tableIndex(view, ...kinds);
  }
}

export function tableIndex(view: RowView, ...kinds: readonly Kind[]): number {
  return Math.max(...kinds.map((kind) => view.tableIndex(kind)));
}

export interface FoundNode {
  readonly row: Row;
  readonly value: NodeValue;
}

interface FoundCheck {
  readonly row: Row;
  readonly value: CheckValue;
}

interface FoundService {
  readonly row: Row;
  readonly value: ServiceValue;
}

/** One instance of a service, with its node. All instances on a node share the `node` object. */
export interface Instance extends FoundService {
  readonly node: FoundNode;
}

/** From this many instances on, a service is read from projections. Smaller ones are not worth the memory. */
const largeService = 256;

function isSnapshot(view: RowView): view is Snapshot {
  return 'project' in view;
}

/**
 * The live instances or checks of a service, whose name is in lower case, and how to get the rows that they belong to: the nodes
 * of instances, or the instances of checks.
 */
export function* partsOfService(
  view: RowView,
  kind: NodePart,
  name: string,
): Steps<{ readonly rows: Iterable<Row>; readonly parent: (key: string) => Row | undefined }> {
  const ofParents = kind === Kind.service ? allRows(Kind.node) : rowsOfService(Kind.service, name);
  const stored = (key: string): Row | undefined => view.get(ofParents.kind, key);
  const rows: Row[] = [];
  for (const row of view.liveByIndex(kind, name)) {
    yield;
    if (rows.push(row) < largeService || !isSnapshot(view)) continue;
    const parents = yield* view.project(ofParents);
    const all = yield* view.project(rowsOfService(kind, name));
    return { rows: all.values(), parent: (key) => parents.get(key) ?? stored(key) };
  }
  return { rows, parent: stored };
}

/** The live instances of a service, ordered by node and id. */
export function* instancesOf(
  view: RowView,
  dependencies: Dependencies,
  index: IndexMax,
  service: string,
): Steps<readonly Instance[]> {
  const name = service.toLowerCase();
  dependencies.add(topic.service(name));
  index.add(view.get(Kind.indexFloor, name));
  const nodes = new Map<string, FoundNode | undefined>();
  const instances: Instance[] = [];
  index.raise(view.deletedIndex(Kind.service, name));
  const { rows, parent } = yield* partsOfService(view, Kind.service, name);
  for (const row of rows) {
    yield;
    index.add(row);
    const value = valueOf(row, serviceValue);
    const key = catalogKey(value.node);
    if (!nodes.has(key)) {
      dependencies.add(topic.nodeLevel(value.node));
      const found = parent(key);
      index.add(found);
      nodes.set(key, found?.value ? { row: found, value: valueOf(found, nodeValue) } : undefined);
    }
    const node = nodes.get(key);
    if (node !== undefined) instances.push({ row, value, node });
  }
  return instances;
}

export interface InstanceWithChecks extends Instance {
  /** Those of its node, then its own. Both are ordered by id. */
  readonly checks: readonly FoundCheck[];
}

/** Adds no dependencies: `instancesOf` has added those on the service and on each node's own level. */
export function* withChecks(
  view: RowView,
  index: IndexMax,
  instances: readonly (Instance | InstanceWithChecks)[],
): Steps<readonly InstanceWithChecks[]> {
  const byNode = new Map<FoundNode, NodeChecks>();
  const checked: InstanceWithChecks[] = [];
  const byName = new Map<string, HealthRows>();
  const isLarge = instances.length >= largeService && isSnapshot(view);
  for (const instance of instances) {
    yield;
    // A copy from another datacenter has brought its checks.
    if ('checks' in instance) {
      checked.push(instance);
      continue;
    }
    const { row, value, node } = instance;
    const name = value.service.toLowerCase();
    const rowsOn = byName.get(name) ?? (isLarge ? yield* projectedHealth(view, name) : storedHealth(view));
    byName.set(name, rowsOn);
    const ofNode = byNode.get(node) ?? (yield* checksForService(rowsOn(node.value.node), index, name));
    byNode.set(node, ofNode);
    const checks = [...ofNode.ownChecks, ...(ofNode.byService.get(value.id.toLowerCase()) ?? [])];
    checked.push({ row, value, node, checks });
  }
  for (const name of byName.keys()) index.raise(view.deletedIndex(Kind.check, name));
  return checked;
}

/** The checks of one node: its own, and those of one service by lower-case service id. */
interface NodeChecks {
  readonly ownChecks: readonly FoundCheck[];
  readonly byService: ReadonlyMap<string, readonly FoundCheck[]>;
}

function* checksForService(
  { checks, member, floor }: ReturnType<HealthRows>,
  index: IndexMax,
  name: string,
): Steps<NodeChecks> {
  const ownChecks: FoundCheck[] = [];
  const byService = new Map<string, FoundCheck[]>();
  index.add(floor);
  for (const row of withMember(checks, member)) {
    yield;
    if (row.ix !== null && row.ix !== name) continue;
    index.add(row);
    if (row.value === null) continue;
    const value = valueOf(row, checkValue);
    if (row.ix === null) {
      ownChecks.push({ row, value });
      continue;
    }
    const id = value.serviceId.toLowerCase();
    const existing = byService.get(id);
    if (existing === undefined) byService.set(id, [{ row, value }]);
    else existing.push({ row, value });
  }
  return { ownChecks, byService };
}

/** The service rows of a node, ordered by id. `index` gets them, and the tombstones. */
export function allServicesOfNode(view: RowView, index: IndexMax, node: string): Iterable<Row> {
  index.raise(view.deletedIndex(Kind.service, keysOfNode(node)));
  return index.adding(livePartsOfNode(view, Kind.service, node));
}

/** As `allServicesOfNode`, for checks. Some tombstones are among the rows. */
export function allChecksOfNode(view: RowView, index: IndexMax, node: string): Iterable<Row> {
  index.raise(view.deletedIndex(Kind.check, keysOfNode(node)));
  const member = view.get(Kind.memberHealth, catalogKey(node, 'serfHealth'));
  return index.adding(withMember(livePartsOfNode(view, Kind.check, node), member));
}

/** The serfHealth that membership gives a gateway replaces a registered one. */
function withMember(rows: Iterable<Row>, member: Row | undefined): Iterable<Row> {
  return member === undefined ? rows : mergedChecks(rows, [member]);
}

/**
 * Merges two lists that are ordered by key. Where both have a live row, that of `ofMembers` counts. The other one is
 * shown as deleted and not left out, so that the response's index does not fall.
 */
export function* mergedChecks<T extends { readonly key: string; readonly value: object | null }>(
  registered: Iterable<T>,
  ofMembers: Iterable<T>,
): Iterable<T> {
  const members = ofMembers[Symbol.iterator]();
  let member = members.next();
  for (const row of registered) {
    let isReplaced = false;
    for (; member.done !== true && compareUtf8(member.value.key, row.key) <= 0; member = members.next()) {
      isReplaced = member.value.key === row.key && member.value.value !== null;
      yield member.value;
    }
    yield isReplaced ? { ...row, value: null } : row;
  }
  for (; member.done !== true; member = members.next()) yield member.value;
}

/** Finds a node by its name or else by a prefix of its id that no other node has, as Consul does. */
export function* findNode(
  view: RowView,
  dependencies: Dependencies,
  index: IndexMax,
  nameOrId: string,
): Steps<FoundNode | undefined> {
  dependencies.add(topic.node(nameOrId));
  const row = view.get(Kind.node, catalogKey(nameOrId));
  index.add(row);
  if (row?.value) return { row, value: nodeValue(row) };
  if (!/^[0-9a-f-]{2,36}$/i.test(nameOrId)) return undefined;
  dependencies.add(topic.nodes);
  index.raise(view.tableIndex(Kind.node));
  const prefix = nameOrId.toLowerCase();
  let found: Row | undefined;
  for (const candidate of view.range(Kind.node, '', undefined)) {
    yield;
    // A node's secondary key is its id in lower case.
    if (candidate.value === null || candidate.ix?.startsWith(prefix) !== true) continue;
    if (found !== undefined) return undefined;
    found = candidate;
  }
  if (found === undefined) return undefined;
  const value = nodeValue(found);
  dependencies.add(topic.node(value.node));
  return { row: found, value };
}

/** The registered checks of any status but `passing`, ordered by node and id. The number of others does not affect its cost. */
export function* nonPassingChecks(view: RowView): Iterable<Row> {
  for (const row of view.suspectChecks()) if (checkValue(row).status !== 'passing') yield row;
}

/** The node of this name, for the metadata shown beside a check or a coordinate. */
export function nodeNamed(view: RowView, node: string): NodeValue | undefined {
  const row = getNode(view, node);
  return row === undefined ? undefined : nodeValue(row);
}

/** Names by the address that `entryOf` finds in a row, of several the first. */
export function* namesByAddress(
  rows: Iterable<Row>,
  entryOf: (row: Row) => readonly [address: string | undefined, name: string],
): Steps<ReadonlyMap<string, string>> {
  const names = new Map<string, string>();
  for (const row of rows) {
    yield;
    if (row.value === null) continue;
    const [address, name] = entryOf(row);
    if (address !== undefined && !names.has(address)) names.set(address, name);
  }
  return names;
}
