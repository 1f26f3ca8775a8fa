import {
  checkValue,
  getCheck,
  getNode,
  getService,
  nodeValue,
  serviceValue,
  type CatalogDeregister,
  type CatalogRegister,
} from '../../../src/state/catalog/catalog.ts';
import type { ReadView } from '../../../src/state/store.ts';
import { encodeValue, type CheckValue, type NodeValue } from '../../../src/state/values.ts';
import type { Caller } from '../../acl/access-control.ts';
import { failure, type Reply } from '../../wire/http.ts';
import { lacks } from '../rights.ts';

/**
 * What a caller lacks to register this: the node's right only where the node is new or changes, and that of a service which
 * has the id now beside that of the one which takes it.
 */
export function registerRefusal(caller: Caller, view: ReadView, command: CatalogRegister): Reply | undefined {
  if (caller.shares === '') return undefined;
  const { node, service, checks, skipNodeUpdate } = command;
  const refusal = changesNode(view, node, skipNodeUpdate)
    ? lacks(caller, 'node', 'write', node.node)
    : undefined;
  if (refusal !== undefined) return refusal;
  if (service !== undefined) {
    const problem =
      lacks(caller, 'service', 'write', service.service) ?? lacksHeld(caller, view, node.node, service.id);
    if (problem !== undefined) return problem;
  }
  for (const check of checks) {
    const problem = lacksForCheck(
      caller,
      view,
      check,
      service?.id === check.serviceId ? service.service : undefined,
    );
    if (problem !== undefined) return problem;
  }
  return undefined;
}

/** The right on the node does for everything on it; else that on the service, or on the service of the check. */
export function deregisterRefusal(
  caller: Caller,
  view: ReadView,
  command: CatalogDeregister,
): Reply | undefined {
  const { node, serviceId, checkId } = command;
  const refusal = lacks(caller, 'node', 'write', node);
  if (refusal === undefined || (serviceId === '' && checkId === '')) return refusal;
  if (serviceId !== '') {
    const held = getService(view, node, serviceId);
    if (held === undefined) return failure(500, `Unknown service '${serviceId}'`);
    return lacks(caller, 'service', 'write', serviceValue(held).service);
  }
  const check = getCheck(view, node, checkId);
  if (check === undefined) return failure(500, `Unknown check '${checkId}'`);
  const { serviceName } = checkValue(check);
  return serviceName === '' ? refusal : lacks(caller, 'service', 'write', serviceName);
}

function changesNode(view: ReadView, node: NodeValue, skipNodeUpdate: boolean): boolean {
  const held = getNode(view, node.node);
  if (held === undefined) return true;
  return !skipNodeUpdate && Buffer.compare(encodeValue(nodeValue(held)), encodeValue(node)) !== 0;
}

function lacksHeld(caller: Caller, view: ReadView, node: string, id: string): Reply | undefined {
  const held = getService(view, node, id);
  return held && lacks(caller, 'service', 'write', serviceValue(held).service);
}

/** `beside`: the name of the service that is registered along with the check, if it is the check's. */
function lacksForCheck(
  caller: Caller,
  view: ReadView,
  check: CheckValue,
  beside: string | undefined,
): Reply | undefined {
  if (check.serviceId === '') return lacks(caller, 'node', 'write', check.node);
  const held = getService(view, check.node, check.serviceId);
  const service = beside ?? (held && serviceValue(held).service);
  if (service === undefined) {
    return failure(500, `Unknown service '${check.serviceId}' for check '${check.checkId}'`);
  }
  return lacks(caller, 'service', 'write', service);
}
