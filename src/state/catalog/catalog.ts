import { serviceMetaProblem } from './meta.ts';
import { Kind } from '../kinds.ts';
import { refused, type Refusal } from '../refusal.ts';
import {
  invalidateSessionsOfCheck,
  invalidateSessionsOfMember,
  invalidateSessionsOfNode,
} from '../sessions/sessions.ts';
import type { KeyRange, NodePart, Row, RowView } from '../store.ts';
import { catalogKey, keySeparator } from './key.ts';
import { decodeValue, encodeValue } from '../values.ts';
import type { CheckValue, CoordinateValue, NodeValue, ServiceValue } from '../values.ts';
import type { WriteScope } from '../write-scope.ts';
import { prefixEnd } from '../../kernel/utf8-order.ts';
import { serfHealth } from './find-check.ts';

export interface CatalogRegister {
  readonly kind: 'catalog-register';
  readonly node: NodeValue;
  /** Keep the fields of a node that exists already (Consul's SkipNodeUpdate). */
  readonly skipNodeUpdate: boolean;
  readonly service?: ServiceValue;
  readonly checks: readonly CheckValue[];
}

/**
 * Removes the service if `serviceId` is not empty, else the check if `checkId` is not empty, else the whole node.
 */
export interface CatalogDeregister {
  readonly kind: 'catalog-deregister';
  readonly node: string;
  readonly serviceId: string;
  readonly checkId: string;
}

export interface CoordinateUpdate {
  readonly kind: 'coordinate-update';
  readonly coordinate: CoordinateValue;
}

/** serfHealth of a member, as this gateway's membership sees it. `undefined` removes it. */
export interface MemberHealth {
  readonly kind: 'member-health';
  readonly node: string;
  readonly check: CheckValue | undefined;
}

export type CatalogCommand = CatalogRegister | CatalogDeregister | CoordinateUpdate | MemberHealth;
export type CatalogOutcome = { readonly kind: 'catalog' } | Refusal;

const done: CatalogOutcome = { kind: 'catalog' };

export function applyCatalog(scope: WriteScope, command: CatalogCommand): CatalogOutcome {
  switch (command.kind) {
    case 'catalog-register':
      return register(scope, command) ?? done;
    case 'catalog-deregister':
      if (command.serviceId !== '') deleteService(scope, command.node, command.serviceId);
      else if (command.checkId !== '') deleteCheck(scope, command.node, command.checkId);
      else deleteNode(scope, command.node);
      return done;
    case 'coordinate-update':
      // Consul ignores the coordinate of an unknown node without an error.
      if (getNode(scope.view, command.coordinate.node) !== undefined) {
        scope.put(Kind.coordinate, coordinateKey(command.coordinate), encodeValue(command.coordinate));
      }
      return done;
    case 'member-health': {
      const key = catalogKey(command.node, 'serfHealth');
      if (command.check === undefined) scope.delete(Kind.memberHealth, key);
      else scope.put(Kind.memberHealth, key, encodeValue(command.check));
      if (command.check === undefined || command.check.status === 'critical') {
        invalidateSessionsOfMember(scope, command.node);
      }
      return done;
    }
  }
}

function coordinateKey(coordinate: CoordinateValue): string {
  return coordinate.segment === ''
    ? catalogKey(coordinate.node)
    : catalogKey(coordinate.node, coordinate.segment);
}

function register(scope: WriteScope, command: CatalogRegister): Refusal | undefined {
  const known = getNode(scope.view, command.node.node) !== undefined;
  if (!(command.skipNodeUpdate && known)) {
    const problem = ensureNode(scope, command.node);
    if (problem !== undefined) return prefixed('failed inserting node: ', problem);
  }
  if (command.service !== undefined) {
    const problem = ensureService(scope, command.service);
    if (problem !== undefined) return prefixed('failed inserting service: ', problem);
  }
  for (const check of command.checks) {
    const problem = ensureCheck(scope, check);
    if (problem !== undefined) {
      return prefixed('failed inserting check: ', problem, ` on node ${JSON.stringify(check.node)}`);
    }
  }
  return undefined;
}

function prefixed(prefix: string, refusal: Refusal, suffix = ''): Refusal {
  return refusal.kind === 'refused' ? { ...refusal, message: prefix + refusal.message + suffix } : refusal;
}

export function getNode(view: RowView, node: string): Row | undefined {
  const row = view.get(Kind.node, catalogKey(node));
  return row?.value ? row : undefined;
}

export function nodeValue(row: Pick<Row, 'value'>): NodeValue {
  return decodeValue<NodeValue>(row.value as Uint8Array);
}

/** The live node with this id. Ids are compared without case. */
export function getNodeById(view: RowView, id: string): Row | undefined {
  for (const row of view.byIndex(Kind.node, id.toLowerCase())) if (row.value !== null) return row;
  return undefined;
}

export function getService(view: RowView, node: string, id: string): Row | undefined {
  const row = view.get(Kind.service, catalogKey(node, id));
  return row?.value ? row : undefined;
}

export function serviceValue(row: Pick<Row, 'value'>): ServiceValue {
  return decodeValue<ServiceValue>(row.value as Uint8Array);
}

export function getCheck(view: RowView, node: string, checkId: string): Row | undefined {
  const row = view.get(Kind.check, catalogKey(node, checkId));
  return row?.value ? row : undefined;
}

export function checkValue(row: Pick<Row, 'value'>): CheckValue {
  return decodeValue<CheckValue>(row.value as Uint8Array);
}

/** Services of a node, tombstones included, ordered by id. */
export function servicesOfNode(view: RowView, node: string): Iterable<Row> {
  return childrenOf(view, Kind.service, node);
}

/**
 * Registered checks of a node, tombstones included. Without the serfHealth of a gateway, which comes from
 * membership.
 */
export function checksOfNode(view: RowView, node: string): Iterable<Row> {
  return childrenOf(view, Kind.check, node);
}

/** As `servicesOfNode` and `checksOfNode`. Of the tombstones, only those of the node's own checks are among them. */
export function livePartsOfNode(view: RowView, kind: NodePart, node: string): Iterable<Row> {
  const { from, to } = keysOfNode(node);
  return view.liveRange(kind, from, to);
}

/** The keys of a node's services, checks or coordinates. */
export function keysOfNode(node: string): Pick<KeyRange, 'from' | 'to'> {
  const from = catalogKey(node) + keySeparator;
  return { from, to: prefixEnd(from) };
}

function childrenOf(view: RowView, kind: Kind, node: string): Iterable<Row> {
  const { from, to } = keysOfNode(node);
  return view.range(kind, from, to);
}

/**
 * Writes a node. When a node id appears under a new name, the node is renamed: the old name is removed and the
 * CreateIndex kept. A name that belongs to another live node (its serfHealth exists and is not critical) is refused,
 * with Consul's text. A registration with an id may take over a node that had none, but not as a renaming.
 */
export function ensureNode(scope: WriteScope, node: NodeValue): Refusal | undefined {
  if (node.node === '') return refused('Must provide node');
  const key = catalogKey(node.node);
  if (node.id !== '') {
    const holder = getNodeById(scope.view, node.id);
    const renames = holder !== undefined && holder.key !== key;
    const conflict = nameConflict(scope.view, node, renames);
    if (conflict !== undefined) {
      const address = holder === undefined ? '' : ` (${node.address})`;
      return refused(`Error while renaming Node ID: ${JSON.stringify(node.id)}${address}: ${conflict}`);
    }
    if (renames) {
      deleteNode(scope, nodeValue(holder).node);
      scope.putRenamed(holder, key, encodeValue(node), node.id.toLowerCase());
      return undefined;
    }
  }
  scope.claimCopy(
    scope.put(Kind.node, key, encodeValue(node), node.id === '' ? null : node.id.toLowerCase()),
  );
  return undefined;
}

function nameConflict(view: RowView, node: NodeValue, renames: boolean): string | undefined {
  const sameName = getNode(view, node.node);
  if (sameName === undefined) return undefined;
  const holder = nodeValue(sameName);
  if (holder.id === '' && !renames) return undefined;
  if (holder.id.toLowerCase() === node.id.toLowerCase()) return undefined;
  const health = serfHealth(view, node.node);
  if (health === undefined || health.status === 'critical') return undefined;
  return `Node name ${node.node} is reserved by node ${holder.id} with name ${holder.node} (${holder.address})`;
}

export function ensureService(scope: WriteScope, service: ServiceValue): Refusal | undefined {
  if (getNode(scope.view, service.node) === undefined) return refused('Missing node registration');
  const problem = serviceMetaProblem(service);
  if (problem !== undefined) return refused(problem);
  // The text is that of Consul's database.
  if (service.id === '') return refused('failed inserting service: object missing primary index');
  const key = catalogKey(service.node, service.id);
  const existing = scope.view.get(Kind.service, key);
  const ix = service.service.toLowerCase();
  scope.claimCopy(scope.put(Kind.service, key, encodeValue(service), ix));
  if (existing === undefined || existing.ix === null || existing.ix === ix) return undefined;
  raiseIndexFloor(scope, existing.ix);
  // Checks are found by the name of their service. Left under the old name, a critical one would no longer count.
  for (const row of [...livePartsOfNode(scope.view, Kind.check, service.node)]) {
    const check = row.value === null ? undefined : checkValue(row);
    if (check?.serviceId.toLowerCase() === service.id.toLowerCase()) ensureCheck(scope, check);
  }
  return undefined;
}

/**
 * Key of the index floor of a node's own checks. It ends in a separator, so that it cannot be the name of a service.
 */
export function nodeFloorKey(node: string): string {
  return catalogKey(node) + keySeparator;
}

/**
 * Keeps an index from falling. When a row moves from one set to another (an instance to another service name, a
 * check to another service), the old set has no row left with the index of that change. This floor carries it, so
 * that watchers of the old set wake. It is a tombstone, and is collected like that of a deregistration.
 */
export function raiseIndexFloor(scope: WriteScope, key: string): void {
  scope.put(Kind.indexFloor, key, encodeValue({ index: scope.index }));
  scope.delete(Kind.indexFloor, key);
}

export function ensureCheck(scope: WriteScope, check: CheckValue): Refusal | undefined {
  if (getNode(scope.view, check.node) === undefined) return refused('Missing node registration');
  let filled = check;
  if (check.serviceId !== '') {
    const service = getService(scope.view, check.node, check.serviceId);
    if (service === undefined) return refused('Missing service registration');
    const value = serviceValue(service);
    filled = { ...check, serviceName: value.service, serviceTags: value.tags };
  }
  if (check.checkId === '') return refused('failed inserting check: object missing primary index');
  const key = catalogKey(check.node, check.checkId);
  const existing = scope.view.get(Kind.check, key);
  // A check belongs to a service only if it has the service's id, whatever service name it carries.
  const ix = filled.serviceId === '' ? null : filled.serviceName.toLowerCase();
  scope.claimCopy(scope.put(Kind.check, key, encodeValue(filled), ix));
  if (existing !== undefined && existing.ix !== ix)
    raiseIndexFloor(scope, existing.ix ?? nodeFloorKey(check.node));
  if (filled.status === 'critical') invalidateSessionsOfCheck(scope, check.node, check.checkId);
  return undefined;
}

export function deleteNode(scope: WriteScope, node: string): void {
  if (getNode(scope.view, node) === undefined) return;
  for (const row of [...livePartsOfNode(scope.view, Kind.service, node)])
    if (row.value !== null) scope.delete(Kind.service, row.key);
  for (const row of [...livePartsOfNode(scope.view, Kind.check, node)])
    if (row.value !== null) scope.delete(Kind.check, row.key);
  const key = catalogKey(node);
  scope.delete(Kind.coordinate, key);
  for (const row of [...childrenOf(scope.view, Kind.coordinate, node)])
    scope.delete(Kind.coordinate, row.key);
  scope.delete(Kind.memberHealth, catalogKey(node, 'serfHealth'));
  invalidateSessionsOfNode(scope, node);
  scope.delete(Kind.node, key);
}

export function deleteService(scope: WriteScope, node: string, id: string): void {
  const existing = getService(scope.view, node, id);
  if (existing === undefined) return;
  for (const row of [...livePartsOfNode(scope.view, Kind.check, node)]) {
    if (row.value !== null && checkValue(row).serviceId.toLowerCase() === id.toLowerCase()) {
      deleteCheckRow(scope, node, row);
    }
  }
  scope.delete(Kind.service, existing.key);
}

export function deleteCheck(scope: WriteScope, node: string, checkId: string): void {
  const row = getCheck(scope.view, node, checkId);
  if (row !== undefined) deleteCheckRow(scope, node, row);
}

function deleteCheckRow(scope: WriteScope, node: string, row: Row): void {
  const { checkId } = checkValue(row);
  scope.delete(Kind.check, row.key);
  invalidateSessionsOfCheck(scope, node, checkId);
}
