import {
  GoFields,
  isJsonObject,
  renderJson,
  type JsonObject,
  type JsonValue,
} from '../../compat/wire/go-json.ts';
import type { RoutedRequest } from '../../compat/routes/serve-locally.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import { decodeJsonBody } from '../../compat/wire/json-body.ts';
import { getCheck, getService } from '../../src/state/catalog/catalog.ts';
import { findCheck } from '../../src/state/catalog/find-check.ts';
import type { TxnOp } from '../../src/state/kv/txn.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { isSharedNode, nameAtConsul, ownNodeName, ownNodes } from '../consul/rules/gateway-nodes.ts';

// A gateway owns the services of its own agent, even while Consul owns the catalog. Consul shows them under a node with another
// name (see gateway-nodes.ts). Clients may use either name.

type Gateway = Pick<GatewayPort, 'view' | 'nodeName' | 'gateways'>;

/** One registration, with the name that the node has on each side. */
export interface GatewayEntryRequest {
  readonly here: ApiRequest;
  readonly atSource: ApiRequest;
  readonly isShared: boolean;
}

/**
 * A request to `/v1/catalog/register` or `/v1/catalog/deregister`, if it is about a service or a check of a gateway's own
 * agent. Undefined: it is about something else.
 */
export function aboutGatewayEntry(request: ApiRequest, gateway: Gateway): GatewayEntryRequest | undefined {
  const parsed = decodeJsonBody(request.body);
  if (!parsed.ok || !isJsonObject(parsed.value)) return undefined;
  const fields = new GoFields(parsed.value, 'Request');
  const found = ownNodeName(fields.string('Node'), gateway);
  if (found === undefined) return undefined;
  const service = fields.object('NodeService', 'Service');
  const checks = [...fields.array('Checks'), fields.raw('Check') ?? null].filter(isJsonObject);
  const serviceIds = [fields.string('ServiceID'), service?.string('ID') || service?.string('Service')];
  const checkIds = [
    fields.string('CheckID'),
    ...checks
      .map((each) => new GoFields(each, 'HealthCheck'))
      .map((each) => each.string('CheckID') || each.string('Name')),
  ];
  const isKnown =
    serviceIds.some((id) => id && getService(gateway.view, found, id) !== undefined) ||
    checkIds.some((id) => id !== '' && getCheck(gateway.view, found, id) !== undefined);
  // A Consul agent may have the same name as this gateway. An entry that this gateway does not know belongs to that agent.
  if (!isKnown) return undefined;
  return {
    isShared: isSharedNode(gateway.view, found),
    here: withBody(request, renamed(parsed.value, found)),
    atSource: withBody(request, renamed(parsed.value, nameAtConsul(gateway.view, found))),
  };
}

/** The endpoints that show one node. */
const nodeReads: ReadonlySet<string> = new Set([
  '/v1/catalog/node/',
  '/v1/catalog/node-services/',
  '/v1/coordinate/node/',
  '/v1/health/node/',
  '/v1/internal/ui/node/',
]);

/** Whether a request reads the node of a gateway or light agent by the name that `/v1/agent/self` gives, which Consul does not know. */
export function readsGatewayNode({ request, route }: RoutedRequest, gateway: Gateway): boolean {
  return (
    nodeReads.has(route.path) &&
    ownNodes(gateway).has(request.rest.toLowerCase()) &&
    !isSharedNode(gateway.view, request.rest)
  );
}

/** Whether a request sets the coordinate of such a node. */
export function movesGatewayNode({ request, route }: RoutedRequest, gateway: Gateway): boolean {
  const parsed = route.path === '/v1/coordinate/update' && decodeJsonBody(request.body);
  if (parsed === false || !parsed.ok) return false;
  return ownNodes(gateway).has(new GoFields(parsed.value, 'Request').string('Node').toLowerCase());
}

/** Whether an operation of a transaction reads such a node, or is about a service or check that it has. */
export function isOfGatewayNode(op: TxnOp, gateway: Gateway): boolean {
  const isOwn = (node: string): boolean => ownNodes(gateway).has(node.toLowerCase());
  switch (op.kind) {
    case 'node':
      return op.verb === 'get' && isOwn(op.node.node);
    case 'service': {
      const { node, id, service } = op.service;
      return isOwn(node) && getService(gateway.view, node, id || service) !== undefined;
    }
    case 'check':
      return isOwn(op.check.node) && findCheck(gateway.view, op.check.node, op.check.checkId) !== undefined;
    default:
      return false;
  }
}

/** A registration with another node's name, which its checks may repeat. */
function renamed(body: JsonObject, node: string): JsonObject {
  const changed: Record<string, JsonValue> = {};
  for (const [name, value] of Object.entries(body)) {
    const key = name.toLowerCase();
    if (key === 'node') changed[name] = node;
    else if (key === 'check' && isJsonObject(value)) changed[name] = renamed(value, node);
    else if (key === 'checks' && Array.isArray(value))
      changed[name] = value.map((each: JsonValue) => (isJsonObject(each) ? renamed(each, node) : each));
    else changed[name] = value;
  }
  return changed;
}

function withBody(request: ApiRequest, body: JsonObject): ApiRequest {
  const { method, path, rest, query, remoteAddress, token, caller } = request;
  return {
    method,
    path,
    rest,
    query,
    remoteAddress,
    token,
    caller,
    body: Buffer.from(renderJson(body)),
    header: (name) => request.header(name),
  };
}
