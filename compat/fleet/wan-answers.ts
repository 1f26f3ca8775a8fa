import { withWanAddress, withWanAddresses } from '../prepared-query/wan-addresses.ts';
import { isJsonObject, type JsonObject, type JsonValue } from '../wire/go-json.ts';
import { jsonBody, type ApiRequest, type Reply } from '../wire/http.ts';
import { decodeJsonBody } from '../wire/json-body.ts';

/** Tells clients that responses about other datacenters have WAN addresses. */
export const translationHeader = 'X-Consul-Translate-Addresses';

type Translate = (body: JsonValue) => JsonValue;

/** The endpoints whose responses have addresses. */
const translations: readonly (readonly [RegExp, Translate])[] = [
  [/^\/v1\/catalog\/nodes$/, (nodes) => mapEntries(nodes, (node) => withWanAddress(node))],
  [
    /^\/v1\/catalog\/(service|connect)\//,
    (rows) => mapEntries(rows, (row) => withWanAddress(withWanAddress(row), 'Service')),
  ],
  [/^\/v1\/catalog\/node(-services)?\//, nodeWithServices],
  [/^\/v1\/health\/(service|connect|ingress)\//, (instances) => mapEntries(instances, withWanAddresses)],
  [
    /^\/v1\/query\/.*\/execute$/,
    (result) =>
      isJsonObject(result) ? { ...result, Nodes: mapEntries(result['Nodes'], withWanAddresses) } : result,
  ],
];

/**
 * The reply of another datacenter as this gateway's clients get it. `translates` is this gateway's `translate_wan_addrs`; the
 * setting of the other one does not count.
 */
export function forOwnClients(
  reply: Reply,
  { path, query }: Pick<ApiRequest, 'path' | 'query'>,
  translates: boolean,
): Reply {
  const { [translationHeader]: _, ...headers } = reply.headers ?? {};
  const translate = translations.find(([endpoint]) => endpoint.test(path))?.[1];
  if (!translates || translate === undefined || reply.status !== 200) return { ...reply, headers };
  const parsed = decodeJsonBody(typeof reply.body === 'string' ? Buffer.from(reply.body) : reply.body);
  return {
    ...reply,
    headers,
    body: parsed.ok ? jsonBody(translate(parsed.value), query.has('pretty')) : reply.body,
  };
}

function nodeWithServices(body: JsonValue): JsonValue {
  if (!isJsonObject(body) || !isJsonObject(body['Node'])) return body;
  const services = mapEntries(body['Services'], (service) => withWanAddress(service));
  return { ...body, Node: withWanAddress(body['Node']), Services: services };
}

/** Changes each entry of a list, or of a map by id. */
function mapEntries(entries: JsonValue | undefined, change: (entry: JsonObject) => JsonObject): JsonValue {
  const changed = (entry: JsonValue): JsonValue => (isJsonObject(entry) ? change(entry) : entry);
  if (Array.isArray(entries)) return entries.map(changed);
  if (!isJsonObject(entries)) return null;
  return Object.fromEntries(Object.entries(entries).map(([id, entry]) => [id, changed(entry)]));
}
