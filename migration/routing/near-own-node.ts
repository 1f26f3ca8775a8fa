import type { ProxiedReply } from '../../compat/http/interceptor.ts';
import { askingNode } from '../../compat/routes/asking-node.ts';
import { isJsonObject, renderJson, type JsonValue } from '../../compat/wire/go-json.ts';
import type { ApiRequest } from '../../compat/wire/http.ts';
import { decodeJsonBody } from '../../compat/wire/json-body.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { without, type UpstreamRequest } from '../../compat/proxy/upstream-request.ts';
import { nameAtConsul, ownNodeName } from '../consul/rules/gateway-nodes.ts';

// `?near=_agent` and `?near=NAME`, where Consul responds. It may know the agent's node as `grapevine-NAME`, and gets no coordinate
// of it. So that node's entries come first, and the others stay in Consul's order.

/** The name at Consul of the node that a request sorts by. Undefined: it is no gateway's or light agent's. */
export function nearOwnNode(request: ApiRequest, gateway: GatewayPort): string | undefined {
  const near = request.query.get('near');
  if (near === '' || request.method !== 'GET') return undefined;
  if (!['', gateway.datacenter].includes(request.query.get('dc'))) return undefined;
  const name = ownNodeName(near === '_agent' ? askingNode(request, { gateway }) : near, gateway);
  return name === undefined ? undefined : nameAtConsul(gateway.view, name);
}

/** A prepared query puts the named node first by itself, before it applies `?limit`. The reply to any other is sorted here. */
export function askedNear(upstream: UpstreamRequest, node: string): UpstreamRequest {
  if (!upstream.path.startsWith('/v1/query/'))
    return { ...upstream, headers: { ...upstream.headers, 'accept-encoding': 'identity' } };
  const near = (_: string, query: string): string =>
    `?${[without(query, 'near'), `near=${encodeURIComponent(node)}`].filter(Boolean).join('&')}`;
  return { ...upstream, path: upstream.path.replace(/\?(.*)$/s, near) };
}

/** A reply that is so long that it is streamed stays as it is. */
export function withNodeFirst(reply: ProxiedReply, node: string): ProxiedReply {
  const parsed = reply.status === 200 && reply.body instanceof Uint8Array && decodeJsonBody(reply.body);
  if (parsed === false || !parsed.ok || !Array.isArray(parsed.value)) return reply;
  const entries: readonly JsonValue[] = parsed.value;
  const own = entries.filter((entry) => nodeOf(entry) === node);
  if (own.every((entry, i) => entry === entries[i])) return reply;
  const isPretty = reply.body instanceof Uint8Array && reply.body[1] === 0x0a;
  const sorted = [...own, ...entries.filter((entry) => nodeOf(entry) !== node)];
  const body = Buffer.from(isPretty ? `${renderJson(sorted, 4)}\n` : renderJson(sorted));
  const headers = reply.headers.map((each, i) =>
    i % 2 === 1 && reply.headers[i - 1]?.toLowerCase() === 'content-length' ? String(body.length) : each,
  );
  return { ...reply, headers, body };
}

/** `Node` is a name, or in `/v1/health/service/` an object with the name. */
function nodeOf(entry: JsonValue | undefined): JsonValue | undefined {
  return isJsonObject(entry) ? nodeOf(entry['Node']) : entry;
}
