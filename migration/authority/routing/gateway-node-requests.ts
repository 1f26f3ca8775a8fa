import {
  GoFields,
  isJsonObject,
  renderJson,
  type JsonObject,
  type JsonValue,
} from '../../../compat/wire/go-json.ts';
import type { ApiRequest } from '../../../compat/wire/http.ts';
import { decodeJsonBody } from '../../../compat/wire/json-body.ts';
import { getCheck, getService } from '../../../src/state/catalog/catalog.ts';
import type { GatewayPort } from '../../ports/gateway-port.ts';
import { gatewayNodePrefix } from '../../source/rules/gateway-nodes.ts';

// The services of a gateway's own agent are decided by that gateway, also while the source decides the catalog. The
// source shows them under a node of another name (see gateway-nodes.ts). Clients may name either node.

type Gateway = Pick<GatewayPort, 'view' | 'nodeName' | 'gateways'>;

/** One registration, with the name that the node has on each side. */
export interface GatewayEntryRequest {
  readonly here: ApiRequest;
  readonly atSource: ApiRequest;
}

/**
 * A request to `/v1/catalog/register` or `/v1/catalog/deregister`, if it is about a service or a check of a gateway's own
 * agent. Undefined: it is about something else.
 */
export function aboutGatewayEntry(request: ApiRequest, gateway: Gateway): GatewayEntryRequest | undefined {
  const parsed = decodeJsonBody(request.body);
  if (!parsed.ok || !isJsonObject(parsed.value)) return undefined;
  const fields = new GoFields(parsed.value, 'Request');
  const found = gatewayOf(fields.string('Node'), gateway);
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
    serviceIds.some((id) => id && getService(gateway.view, found.name, id) !== undefined) ||
    checkIds.some((id) => id !== '' && getCheck(gateway.view, found.name, id) !== undefined);
  // An agent of the source may have the same name as this gateway's: what is not known here is its own.
  if (!isKnown) return undefined;
  return {
    here: withBody(request, renamed(parsed.value, found.name)),
    atSource: withBody(request, renamed(parsed.value, `${gatewayNodePrefix}${found.name}`)),
  };
}

/**
 * A request to create a session as the source is to get it: one on checks of this gateway's agent names the node and the
 * checks that stand for them there.
 */
export function sessionAtSource(request: ApiRequest, gateway: Gateway): ApiRequest {
  if (request.method !== 'PUT' || request.path !== '/v1/session/create') return request;
  const parsed = decodeJsonBody(request.body);
  if (!parsed.ok || !isJsonObject(parsed.value)) return request;
  const fields = new GoFields(parsed.value, 'Session');
  const found = gatewayOf(fields.string('Node') || gateway.nodeName, gateway);
  const lists = ['Checks', 'NodeChecks', 'ServiceChecks'];
  const ids = lists
    .flatMap((name) => fields.array(name))
    .map((each) => (isJsonObject(each) ? new GoFields(each, '').string('ID') : each));
  if (
    found === undefined ||
    !ids.some((id) => typeof id === 'string' && getCheck(gateway.view, found.name, id) !== undefined)
  )
    return request;
  const body: Record<string, JsonValue> = {};
  for (const [name, value] of Object.entries(parsed.value)) {
    if (name.toLowerCase() === 'node') continue;
    body[name] = Array.isArray(value)
      ? value.map((id: JsonValue) => (id === 'serfHealth' ? `${gatewayNodePrefix}health` : id))
      : value;
  }
  return withBody(request, { ...body, Node: `${gatewayNodePrefix}${found.name}` });
}

/** The gateway whose node has this name, here or at the source. */
function gatewayOf(node: string, { gateways }: Gateway): { readonly name: string } | undefined {
  const wanted = node.toLowerCase();
  const found = gateways().find(({ nodeName }) =>
    [nodeName, `${gatewayNodePrefix}${nodeName}`].some((name) => name.toLowerCase() === wanted),
  );
  return found && { name: found.nodeName };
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
