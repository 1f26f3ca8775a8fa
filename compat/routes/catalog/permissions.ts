import {
  checkValue,
  getCheck,
  getNode,
  getNodeById,
  getService,
  nodeValue,
  serviceValue,
  type CatalogDeregister,
  type CatalogRegister,
} from '../../../src/state/catalog/catalog.ts';
import type { ReadView } from '../../../src/state/store.ts';
import {
  encodeValue,
  type CheckValue,
  type NodeValue,
  type ServiceValue,
} from '../../../src/state/values.ts';
import { isUnrestricted, type Caller } from '../../acl/access-control.ts';
import { failure, type Reply } from '../../wire/http.ts';
import { lacks, lacksWrite, servicesOf, type Written } from '../../acl/permissions.ts';

// A write to the catalog needs `write` on what it names, on what it replaces, and on what it refers to. Consul checks only
// some of these, so in Consul a token for one service can overwrite the check of another by naming its id.

/** The node, and the node that has its id now, which the write renames or deletes. */
export function writtenByNode(view: ReadView, { node, id }: NodeValue): readonly Written[] {
  const holder = id === '' ? undefined : getNodeById(view, id);
  return [['node', node], ...(holder === undefined ? [] : [['node', nodeValue(holder).node] as const])];
}

/** The service, the destination of a proxy, and the service that has its id now. */
export function writtenByService(view: ReadView, service: ServiceValue): readonly Written[] {
  return [...servicesOf(service), ...storedService(view, service.node, service.id)];
}

/** The node or stored service that a check is for, and the owner of the check that has its id now. */
export function writtenByCheck(view: ReadView, { node, serviceId, checkId }: CheckValue): readonly Written[] {
  // Whoever may write the node may remove any check on it.
  if (serviceId === '') return [['node', node]];
  const existing = getCheck(view, node, checkId);
  return [
    ...storedService(view, node, serviceId),
    ...(existing === undefined ? [] : [ownerOf(checkValue(existing))]),
  ];
}

/** A check belongs to a service only if it has the service's id, whatever service name it carries. */
export function ownerOf({ node, serviceId, serviceName }: CheckValue): Written {
  return serviceId === '' ? ['node', node] : ['service', serviceName];
}

/** What a caller lacks to register this. The permission on the node is needed only if the node is new or changes. */
export function registerRefusal(caller: Caller, view: ReadView, command: CatalogRegister): Reply | undefined {
  if (isUnrestricted(caller)) return undefined;
  const { node, service, checks, skipNodeUpdate } = command;
  const refusal = lacksWrite(caller, [
    ...(service === undefined ? [] : writtenByService(view, service)),
    ...(changesNode(view, node, skipNodeUpdate) ? writtenByNode(view, node) : []),
    ...checks.flatMap((check) => writtenByCheck(view, check)),
  ]);
  const orphan = checks.find(
    ({ serviceId }) =>
      serviceId !== '' && serviceId !== service?.id && getService(view, node.node, serviceId) === undefined,
  );
  return (
    refusal ?? (orphan && failure(500, `Unknown service '${orphan.serviceId}' for check '${orphan.checkId}'`))
  );
}

/** The permission on the node covers everything on it. Otherwise that on the service, or on the check's owner, is needed. */
export function deregisterRefusal(
  caller: Caller,
  view: ReadView,
  command: CatalogDeregister,
): Reply | undefined {
  const { node, serviceId, checkId } = command;
  const refusal = lacks(caller, 'node', 'write', node);
  if (refusal === undefined || (serviceId === '' && checkId === '')) return refusal;
  if (serviceId !== '') {
    const existing = storedService(view, node, serviceId);
    return existing.length === 0
      ? failure(500, `Unknown service ID '${serviceId}'`)
      : lacksWrite(caller, existing);
  }
  const check = getCheck(view, node, checkId);
  if (check === undefined) return failure(500, `Unknown check ID '${checkId}'`);
  return lacksWrite(caller, [ownerOf({ ...checkValue(check), node })]);
}

function changesNode(view: ReadView, node: NodeValue, skipNodeUpdate: boolean): boolean {
  const existing = getNode(view, node.node);
  if (existing === undefined) return true;
  return !skipNodeUpdate && Buffer.compare(encodeValue(nodeValue(existing)), encodeValue(node)) !== 0;
}

function storedService(view: ReadView, node: string, id: string): readonly Written[] {
  const existing = getService(view, node, id);
  return existing === undefined ? [] : [['service', serviceValue(existing).service]];
}
