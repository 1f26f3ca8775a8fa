import { defaultPort } from '../../wire/service-ports.ts';
import type { CheckValue, ServiceValue } from '../../../src/state/values.ts';
import { newerJson, parseServiceExtra } from '../../wire/catalog-extra.ts';
import { indentJson } from '../../wire/go-indent.ts';
import { renderJson, renderJsonString } from '../../wire/go-json.ts';
import { jsonType, type Reply } from '../../wire/http.ts';

// Services and checks as the agent's endpoints render them. Fields and their order differ from the catalog's.

/** A service as in `/v1/agent/services`. `contentHash` is set when a single service is read. */
export function agentServiceJson(service: ServiceValue, datacenter: string, contentHash = ''): string {
  const extra = parseServiceExtra(service.extra);
  const { passing, warning } = service.weights;
  const text = (name: string, value: string): string =>
    value === '' ? '' : `${renderJsonString(name)}:${renderJsonString(value)},`;
  const proxy = /^connect-proxy$|-gateway$/.test(extra.kind) ? `,"Proxy":${extra.proxy}` : '';
  const connect = extra.connect === '{}' ? '' : `,"Connect":${extra.connect}`;
  const locality =
    extra.locality === undefined
      ? ''
      : `,"Locality":${renderJson({ Region: '', Zone: '', ...(JSON.parse(extra.locality) as object) })}`;
  return (
    `{${text('Kind', extra.kind)}"ID":${renderJsonString(service.id)},` +
    `"Service":${renderJsonString(service.service)},"Tags":${renderJson(service.tags)},` +
    `"Meta":${renderJson(sortedByName(service.meta ?? {}))},"Port":${defaultPort(service)},` +
    `"Address":${renderJsonString(service.address)},${text('SocketPath', extra.socketPath)}` +
    `${taggedAddresses(service)}"Weights":{"Passing":${passing},"Warning":${warning}},` +
    `"EnableTagOverride":${service.enableTagOverride}` +
    (contentHash === '' ? '' : `,"ContentHash":${renderJsonString(contentHash)}`) +
    `${proxy}${connect},"Datacenter":${renderJsonString(datacenter)}${locality}${newerJson(extra)}}`
  );
}

function taggedAddresses({ taggedAddresses: addresses }: ServiceValue): string {
  if (addresses === null || Object.keys(addresses).length === 0) return '';
  const shown = Object.entries(sortedByName(addresses)).map(([tag, { address, port }]) => [
    tag,
    { Address: address, Port: port },
  ]);
  return `"TaggedAddresses":${renderJson(Object.fromEntries(shown))},`;
}

function sortedByName<T>(map: Readonly<Record<string, T>>): Readonly<Record<string, T>> {
  return Object.fromEntries(Object.entries(map).toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/** The service as an object, for filters. */
export function agentServiceRow(service: ServiceValue, datacenter: string): unknown {
  return JSON.parse(agentServiceJson(service, datacenter));
}

/** A check as in `/v1/agent/checks`. */
export function agentCheckRow(check: CheckValue) {
  return {
    Node: check.node,
    CheckID: check.checkId,
    Name: check.name,
    Status: check.status,
    Notes: check.notes,
    Output: check.output,
    ServiceID: check.serviceId,
    ServiceName: check.serviceName,
    ServiceTags: check.serviceTags,
    Type: check.type,
    Interval: check.interval ?? '',
    Timeout: check.timeout ?? '',
    ExposedPort: 0,
    Definition: {},
    CreateIndex: 0,
    ModifyIndex: 0,
  };
}

/** A check as in `/v1/agent/health/service/…`, where Consul renders the type of its client library. */
export function clientCheckRow(check: CheckValue) {
  const { Interval: _, Timeout: __, ...row } = agentCheckRow(check);
  return {
    ...row,
    ServiceTags: check.serviceTags.length === 0 ? null : check.serviceTags,
    Type: '',
    Definition: {
      Interval: '0s',
      Timeout: '0s',
      DeregisterCriticalServiceAfter: '0s',
      HTTP: '',
      Header: null,
      Method: '',
      Body: '',
      TLSServerName: '',
      TLSSkipVerify: false,
      TCP: '',
      TCPUseTLS: false,
      UDP: '',
      GRPC: '',
      OSService: '',
      GRPCUseTLS: false,
    },
  };
}

/**
 * Renders a JSON object with its names in the given order. A JavaScript object would put names that are numbers
 * first.
 */
export function mapJson(entries: Iterable<readonly [string, string]>): string {
  return `{${[...entries].map(([name, value]) => `${renderJsonString(name)}:${value}`).join(',')}}`;
}

/** A reply whose body is JSON text already. */
export function jsonReply(body: string, pretty: boolean, status = 200): Reply {
  return { kind: 'reply', status, body: pretty ? indentJson(body) : body, contentType: jsonType };
}
