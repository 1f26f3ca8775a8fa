import { compareUtf8 } from '../../src/kernel/utf8-order.ts';
import type { Row } from '../../src/state/store.ts';
import type {
  CheckValue,
  CoordinateValue,
  NodeValue,
  ServiceAddress,
  ServiceValue,
} from '../../src/state/values.ts';
import { newerJson, parseServiceExtra } from './catalog-extra.ts';
import { renderJson, renderJsonString } from './go-json.ts';
import { defaultPort, portsOf } from './service-ports.ts';

// Renders catalog entries as Consul does. The text is built by hand because it is needed often, because a part
// goes into several answers, and because JSON.stringify would put names that look like numbers first.

type Indexes = Pick<Row, 'createIndex' | 'modifyIndex'>;

function indexes({ createIndex, modifyIndex }: Indexes): string {
  return `"CreateIndex":${createIndex},"ModifyIndex":${modifyIndex}}`;
}

/** A Go map, sorted by the bytes of its names. null stays null. */
function renderMap<T>(map: Readonly<Record<string, T>> | null, render: (value: T) => string): string {
  if (map === null) return 'null';
  const names = Object.keys(map);
  if (names.length === 0) return '{}';
  if (names.length > 1) names.sort(compareUtf8);
  return `{${names.map((name) => `${renderJsonString(name)}:${render(map[name] as T)}`).join(',')}}`;
}

export function renderStringMap(map: Readonly<Record<string, string>> | null): string {
  return renderMap(map, renderJsonString);
}

function renderStrings(items: readonly string[]): string {
  return items.length === 0 ? '[]' : `[${items.map(renderJsonString).join(',')}]`;
}

function renderServiceAddress({ address, port }: ServiceAddress): string {
  return `{"Address":${renderJsonString(address)},"Port":${port}}`;
}

/** The field with a trailing comma; '' when it is empty, as with Go's omitempty. */
function taggedAddressesField(name: string, map: ServiceValue['taggedAddresses']): string {
  const text = renderMap(map, renderServiceAddress);
  return text === 'null' || text === '{}' ? '' : `"${name}":${text},`;
}

/** A node, as in `/v1/catalog/nodes` and in every entry of `/v1/health/service/`. */
export function renderNode(node: NodeValue, datacenter: string, row: Indexes): string {
  return (
    `{"ID":${renderJsonString(node.id)},"Node":${renderJsonString(node.node)},` +
    `"Address":${renderJsonString(node.address)},"Datacenter":${renderJsonString(datacenter)},` +
    `"TaggedAddresses":${renderStringMap(node.taggedAddresses)},"Meta":${renderStringMap(node.meta)},` +
    (node.locality === undefined ? '' : `"Locality":${node.locality},`) +
    indexes(row)
  );
}

/** A service as in `/v1/health/service/`. */
export function renderHealthService(service: ServiceValue, row: Indexes): string {
  return renderService(service, row, '[]', defaultPort(service));
}

/** A service of a node, as in `/v1/catalog/node/`. `noTags`: how it shows that it has none. */
export function renderNodeService(service: ServiceValue, row: Indexes, noTags: '[]' | 'null' = '[]'): string {
  // Copies by release 0.6 have a port beside their named ports. Consul refuses a registration with both.
  return renderService(service, row, noTags, portsOf(service).length > 0 ? 0 : service.port);
}

function renderService(
  service: ServiceValue,
  row: Indexes,
  noTags: '[]' | 'null',
  shownPort: number,
): string {
  const extra = parseServiceExtra(service.extra);
  const { passing, warning } = service.weights;
  const kind = extra.kind === '' ? '' : `"Kind":${renderJsonString(extra.kind)},`;
  const socketPath = extra.socketPath === '' ? '' : `"SocketPath":${renderJsonString(extra.socketPath)},`;
  const port = shownPort === 0 ? '' : `"Port":${shownPort},`;
  const locality = extra.locality === undefined ? '' : `"Locality":${extra.locality},`;
  return (
    `{${kind}"ID":${renderJsonString(service.id)},"Service":${renderJsonString(service.service)},` +
    `"Tags":${service.tags.length === 0 ? noTags : renderStrings(service.tags)},` +
    `"Address":${renderJsonString(service.address)},` +
    taggedAddressesField('TaggedAddresses', service.taggedAddresses) +
    `"Meta":${renderStringMap(service.meta)},${port}${socketPath}` +
    `"Weights":{"Passing":${passing},"Warning":${warning}},"EnableTagOverride":${service.enableTagOverride},` +
    `${locality}"Proxy":${extra.catalogProxy},"Connect":${extra.connect}${newerJson(extra)},"PeerName":"",${indexes(row)}`
  );
}

/** A service with its node, as in `/v1/catalog/service/`. Here a service without metadata shows `{}`. */
export function renderServiceNode(
  service: ServiceValue,
  node: NodeValue,
  datacenter: string,
  row: Indexes,
): string {
  const extra = parseServiceExtra(service.extra);
  const { passing, warning } = service.weights;
  return (
    `{"ID":${renderJsonString(node.id)},"Node":${renderJsonString(service.node)},` +
    `"Address":${renderJsonString(node.address)},"Datacenter":${renderJsonString(datacenter)},` +
    `"TaggedAddresses":${renderStringMap(node.taggedAddresses)},"NodeMeta":${renderStringMap(node.meta)},` +
    `"ServiceKind":${renderJsonString(extra.kind)},"ServiceID":${renderJsonString(service.id)},` +
    `"ServiceName":${renderJsonString(service.service)},"ServiceTags":${renderStrings(service.tags)},` +
    `"ServiceAddress":${renderJsonString(service.address)},` +
    taggedAddressesField('ServiceTaggedAddresses', service.taggedAddresses) +
    `"ServiceWeights":{"Passing":${passing},"Warning":${warning}},` +
    `"ServiceMeta":${renderStringMap(service.meta ?? {})},"ServicePort":${defaultPort(service)},` +
    `"ServiceSocketPath":${renderJsonString(extra.socketPath)},` +
    `"ServiceEnableTagOverride":${service.enableTagOverride},"ServiceProxy":${extra.catalogProxy},` +
    `"ServiceConnect":${extra.connect},"ServiceLocality":${extra.locality ?? 'null'}` +
    `${newerJson(extra, 'Service')},${indexes(row)}`
  );
}

/** A check, as in all of `/v1/health/`. `noTags`: how it shows that its service has none. */
export function renderCheck(check: CheckValue, row: Indexes, noTags: '[]' | 'null' = '[]'): string {
  return (
    `{"Node":${renderJsonString(check.node)},"CheckID":${renderJsonString(check.checkId)},` +
    `"Name":${renderJsonString(check.name)},"Status":${renderJsonString(check.status)},` +
    `"Notes":${renderJsonString(check.notes)},"Output":${renderJsonString(check.output)},` +
    `"ServiceID":${renderJsonString(check.serviceId)},"ServiceName":${renderJsonString(check.serviceName)},` +
    `"ServiceTags":${check.serviceTags.length === 0 ? noTags : renderStrings(check.serviceTags)},` +
    `"Type":${renderJsonString(check.type)},` +
    `"Interval":${renderJsonString(check.interval ?? '')},"Timeout":${renderJsonString(check.timeout ?? '')},` +
    `"ExposedPort":${check.exposedPort ?? 0},` +
    `"Definition":${check.definition === '' ? '{}' : check.definition},${indexes(row)}`
  );
}

/** A coordinate. `node`: the name to show. */
export function renderCoordinate(node: string, coordinate: CoordinateValue): string {
  const { segment, vec, error, adjustment, height } = coordinate;
  return renderJson({
    Node: node,
    Segment: segment,
    Coord: { Vec: vec, Error: error, Adjustment: adjustment, Height: height },
  });
}
