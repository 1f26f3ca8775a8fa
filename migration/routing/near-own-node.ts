import { getNode } from '../../src/state/catalog/catalog.ts';
import { serfHealth } from '../../src/state/catalog/find-check.ts';
import type { RowView } from '../../src/state/store.ts';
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

/** Coordinates are not copied, so while Consul owns the catalog it serves what is sorted by the distance from such a node. */
export function isNearExternalNode(view: RowView, near: string): boolean {
  return near !== '' && getNode(view, near) !== undefined && serfHealth(view, near) === undefined;
}

/**
 * A prepared query looks for the named node among ten shuffled instances, and then applies `?limit`. That stays Consul's job, because
 * without the limit each execution would fetch the whole service.
 */
export function askedNear(upstream: UpstreamRequest, node: string): UpstreamRequest {
  const plain = { ...upstream, headers: { ...upstream.headers, 'accept-encoding': 'identity' } };
  if (!upstream.path.startsWith('/v1/query/')) return plain;
  const near = (_: string, query: string): string =>
    `?${[without(query, 'near'), `near=${encodeURIComponent(node)}`].filter(Boolean).join('&')}`;
  return { ...plain, path: upstream.path.replace(/\?(.*)$/s, near) };
}

/** A reply that is so long that it is streamed stays as it is. */
export function withNodeFirst(reply: ProxiedReply, node: string): ProxiedReply {
  const parsed = reply.status === 200 && reply.body instanceof Uint8Array && decodeJsonBody(reply.body);
  const sorted = parsed !== false && parsed.ok ? nodeFirst(parsed.value, node) : undefined;
  if (sorted === undefined) return reply;
  const isPretty = reply.body instanceof Uint8Array && reply.body[1] === 0x0a;
  const body = Buffer.from(isPretty ? `${renderJson(sorted, 4)}\n` : renderJson(sorted));
  const headers = reply.headers.map((each, i) =>
    i % 2 === 1 && reply.headers[i - 1]?.toLowerCase() === 'content-length' ? String(body.length) : each,
  );
  return { ...reply, headers, body };
}

/** Sorts a list, or the `Nodes` of an executed query. Undefined: nothing changes. */
function nodeFirst(body: JsonValue | undefined, node: string): JsonValue | undefined {
  if (isJsonObject(body)) {
    const nodes = nodeFirst(body['Nodes'], node);
    return nodes === undefined ? undefined : { ...body, Nodes: nodes };
  }
  if (!Array.isArray(body)) return undefined;
  const entries: readonly JsonValue[] = body;
  const own = entries.filter((entry) => nodeOf(entry) === node);
  if (own.every((entry, i) => entry === entries[i])) return undefined;
  return [...own, ...entries.filter((entry) => nodeOf(entry) !== node)];
}

/** `Node` is a name, or in `/v1/health/service/` an object with the name. */
function nodeOf(entry: JsonValue | undefined): JsonValue | undefined {
  return isJsonObject(entry) ? nodeOf(entry['Node']) : entry;
}
