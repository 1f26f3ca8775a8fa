import { GoFields, isJsonObject, parseJson, renderJson, type JsonObject, type JsonValue } from './go-json.ts';
import { decodePorts, portsForm } from './service-ports.ts';

/**
 * Fields of a service for Consul's mesh and for newer versions of Consul. They are stored and shown in Consul's
 * form, but have no effect here.
 */
export interface ServiceExtra {
  /** Such as `connect-proxy`; '' for an ordinary service. */
  readonly kind: string;
  readonly socketPath: string;
  /** JSON text of `Proxy`. */
  readonly proxy: string;
  /** The same as the catalog shows it, with a `Mode` even if that is empty. */
  readonly catalogProxy: string;
  /** JSON text of `Connect`. */
  readonly connect: string;
  /** JSON text of `Locality`. */
  readonly locality: string | undefined;
  /** JSON text of fields that only versions after 1.21 have, by name. Usually empty. */
  readonly newer: readonly (readonly [name: string, json: string])[];
}

const plainProxy = '{"MeshGateway":{},"Expose":{}}';

const plain: ServiceExtra = {
  kind: '',
  socketPath: '',
  proxy: plainProxy,
  catalogProxy: '{"Mode":"","MeshGateway":{},"Expose":{}}',
  connect: '{}',
  locality: undefined,
  newer: [],
};

/** The newer fields of a registration, or of stored ones. */
function* newerOf(fields: GoFields): Iterable<readonly [string, JsonValue]> {
  const ports = decodePorts(fields);
  if (ports.length > 0) yield ['Ports', portsForm(ports)];
  const ai = fields.raw('AI');
  if (isJsonObject(ai)) yield ['AI', ai];
}

/** `Locality` of a node or a service, as answers show it. */
export function decodeLocality(fields: GoFields): JsonObject | undefined {
  const locality = fields.object('structs.Locality', 'Locality');
  if (locality === undefined) return undefined;
  const form: Form = {};
  for (const name of ['Region', 'Zone']) putText(form, locality, name);
  if (locality.problem !== undefined) fields.fail(locality.problem);
  return form;
}

/** The newer fields with a comma before each. `prefix`: what stands before their names. */
export function newerJson({ newer }: ServiceExtra, prefix: '' | 'Service' = ''): string {
  return newer.map(([name, json]) => `,"${prefix}${name}":${json}`).join('');
}

/** Parses `ServiceValue.extra`. */
export function parseServiceExtra(extra: string): ServiceExtra {
  if (extra === '') return plain;
  const parsed = parseJson(extra);
  if (!parsed.ok || !isJsonObject(parsed.value)) return plain;
  const fields = new GoFields(parsed.value, 'structs.NodeService');
  const newer = [...newerOf(fields)].map(([name, value]) => [name, renderJson(value)] as const);
  const proxy = proxyForm(fields.object('structs.ConnectProxyConfig', 'Proxy'));
  const beforeMode = Object.entries(proxy).filter(([name]) => /^(Destination|Local)Service/.test(name));
  const locality = decodeLocality(fields);
  return {
    kind: fields.string('Kind'),
    socketPath: fields.string('SocketPath'),
    proxy: renderJson(proxy),
    catalogProxy: renderJson({ ...Object.fromEntries(beforeMode), Mode: '', ...proxy }),
    connect: renderJson(connectForm(fields.object('structs.ServiceConnect', 'Connect'))),
    locality: locality && renderJson(locality),
    newer,
  };
}

/** Reads these fields from a registration, as JSON text. '' when there are none. */
export function decodeServiceExtra(fields: GoFields): string {
  const extra: Record<string, JsonValue> = {};
  for (const name of ['Kind', 'SocketPath']) {
    const text = fields.string(name);
    if (text !== '') extra[name] = text;
  }
  const proxy = fields.object('structs.ConnectProxyConfig', 'Proxy');
  if (proxy !== undefined) {
    const form = proxyForm(proxy);
    if (proxy.problem !== undefined) fields.fail(proxy.problem);
    if (renderJson(form) !== plainProxy) extra['Proxy'] = form;
  }
  const connect = fields.object('structs.ServiceConnect', 'Connect');
  if (connect !== undefined) {
    const form = connectForm(connect);
    if (connect.problem !== undefined) fields.fail(connect.problem);
    if (Object.keys(form).length > 0) extra['Connect'] = form;
  }
  const locality = decodeLocality(fields);
  if (locality !== undefined) extra['Locality'] = locality;
  for (const [name, value] of newerOf(fields)) extra[name] = value;
  return Object.keys(extra).length === 0 ? '' : renderJson(extra);
}

type Form = Record<string, JsonValue>;

const emptyForms: ReadonlySet<string> = new Set(['{}', '[]']);

/** `Proxy` with its fields in Consul's order, those of newer versions last. Empty fields are left out. */
function proxyForm(proxy: GoFields | undefined): JsonObject {
  const form: Form = {};
  if (proxy !== undefined) {
    putText(form, proxy, 'DestinationServiceName', 'destination_service_name');
    putText(form, proxy, 'DestinationServiceID', 'destination_service_id');
    putText(form, proxy, 'LocalServiceAddress', 'local_service_address');
    const port = proxy.int('LocalServicePort', 'local_service_port');
    if (port !== 0) form['LocalServicePort'] = port;
    const config = proxy.raw('Config');
    if (config !== undefined && renderJson(config) !== '{}') form['Config'] = sorted(config);
    const upstreams = proxy.array('Upstreams').map(upstreamForm);
    if (upstreams.length > 0) form['Upstreams'] = upstreams;
  }
  form['MeshGateway'] = gatewayForm(proxy);
  form['Expose'] = exposeForm(proxy?.object('structs.ExposeConfig', 'Expose'));
  if (proxy !== undefined) {
    putText(form, proxy, 'Mode');
    putText(form, proxy, 'LocalServiceSocketPath', 'local_service_socket_path');
    for (const key of ['transparent_proxy', 'access_logs', 'envoy_extensions', 'local_service_ports']) {
      const name = goName(key);
      const value = proxy.raw(name, key);
      if (value !== undefined && !emptyForms.has(renderJson(value))) form[name] = withGoNames(value);
    }
  }
  return form;
}

/** The name in answers of a key in configuration files. */
function goName(key: string): string {
  return key.replace(/^json_/, 'JSON_').replaceAll(/(?:^|_)(.)/g, (_, first: string) => first.toUpperCase());
}

/** Renames the fields of an object, or of each in a list. Names further in are the user's own. */
function withGoNames(value: JsonValue): JsonValue {
  if (Array.isArray(value)) return value.map(withGoNames);
  if (!isJsonObject(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [goName(key), item]));
}

function upstreamForm(value: JsonValue): JsonObject {
  const upstream = new GoFields(value, 'structs.Upstream');
  const form: Form = { DestinationType: upstream.string('DestinationType', 'destination_type') };
  putText(form, upstream, 'DestinationNamespace', 'destination_namespace');
  putText(form, upstream, 'DestinationPartition', 'destination_partition');
  putText(form, upstream, 'DestinationPeer', 'destination_peer');
  form['DestinationName'] = upstream.string('DestinationName', 'destination_name');
  putText(form, upstream, 'DestinationPort', 'destination_port');
  form['Datacenter'] = upstream.string('Datacenter');
  putText(form, upstream, 'LocalBindAddress', 'local_bind_address');
  form['LocalBindPort'] = upstream.int('LocalBindPort', 'local_bind_port');
  putText(form, upstream, 'LocalBindSocketPath', 'local_bind_socket_path');
  putText(form, upstream, 'LocalBindSocketMode', 'local_bind_socket_mode');
  const config = upstream.raw('Config');
  form['Config'] = config === undefined ? null : sorted(config);
  form['MeshGateway'] = gatewayForm(upstream);
  if (upstream.bool('CentrallyConfigured')) form['CentrallyConfigured'] = true;
  return form;
}

function gatewayForm(fields: GoFields | undefined): JsonObject {
  const form: Form = {};
  const gateway = fields?.object('structs.MeshGatewayConfig', 'MeshGateway', 'mesh_gateway');
  if (gateway !== undefined) putText(form, gateway, 'Mode');
  return form;
}

function exposeForm(expose: GoFields | undefined): JsonObject {
  const form: Form = {};
  if (expose === undefined) return form;
  if (expose.bool('Checks')) form['Checks'] = true;
  const paths = expose.array('Paths').map((value): JsonObject => {
    const path = new GoFields(value, 'structs.ExposePath');
    return {
      ListenerPort: path.int('ListenerPort', 'listener_port'),
      Path: path.string('Path'),
      LocalPathPort: path.int('LocalPathPort', 'local_path_port'),
      Protocol: path.string('Protocol'),
      ParsedFromCheck: path.bool('ParsedFromCheck'),
    };
  });
  if (paths.length > 0) form['Paths'] = paths;
  return form;
}

function connectForm(connect: GoFields | undefined): JsonObject {
  const form: Form = {};
  if (connect === undefined) return form;
  if (connect.bool('Native')) form['Native'] = true;
  const sidecar = connect.raw('SidecarService', 'sidecar_service');
  if (sidecar !== undefined) form['SidecarService'] = sidecar;
  return form;
}

function putText(form: Form, fields: GoFields, name: string, ...aliases: readonly string[]): void {
  const text = fields.string(name, ...aliases);
  if (text !== '') form[name] = text;
}

/** Sorts all maps by name, as Go renders them. */
function sorted(value: JsonValue): JsonValue {
  if (Array.isArray(value)) return value.map((item: JsonValue) => sorted(item));
  if (!isJsonObject(value)) return value;
  const names = Object.keys(value).toSorted();
  return Object.fromEntries(names.map((name) => [name, sorted(value[name] as JsonValue)]));
}
