import type { ServiceAddress, ServiceValue } from '../../src/state/values.ts';
import { GoFields, isJsonObject, parseJson, type JsonObject } from './go-json.ts';

// Services with several ports, which Consul has since 1.22. `Port` of such a service is 0, but `/v1/health/service`,
// `/v1/catalog/service` and the agent show its default port there.

export interface NamedPort {
  /** Clients ask for the port by this name in DNS. */
  readonly name: string;
  readonly port: number;
  /** Whether clients that name no port get this one. */
  readonly isDefault: boolean;
}

/** Reads `Ports` of a registration. */
export function decodePorts(fields: GoFields): readonly NamedPort[] {
  return fields.array('Ports').map((value) => {
    const entry = new GoFields(value, 'ServicePort');
    const port = { name: entry.string('Name'), port: entry.int('Port'), isDefault: entry.bool('Default') };
    if (entry.problem !== undefined) fields.fail(entry.problem);
    return port;
  });
}

/** `Ports` as answers show it. */
export function portsForm(ports: readonly NamedPort[]): readonly JsonObject[] {
  return ports.map(({ name, port, isDefault }) => ({ Name: name, Port: port, Default: isDefault }));
}

/** The named ports of a stored service. */
export function portsOf({ extra }: Pick<ServiceValue, 'extra'>): readonly NamedPort[] {
  if (!extra.includes('"Ports"')) return [];
  const parsed = parseJson(extra);
  return parsed.ok && isJsonObject(parsed.value)
    ? decodePorts(new GoFields(parsed.value, 'structs.NodeService'))
    : [];
}

/** The port where clients find a service that ask for none by name. */
export function defaultPort(service: Pick<ServiceValue, 'port' | 'extra'>): number {
  return service.port === 0 ? defaultOf(portsOf(service)) : service.port;
}

/** The port that is marked as the default, else the first. 0 without any. */
export function defaultOf(ports: readonly NamedPort[]): number {
  return (ports.find(({ isDefault }) => isDefault) ?? ports[0])?.port ?? 0;
}

/** The service as if the port of this name (compared without case) were its only one; undefined if it has none. */
export function atNamedPort(service: ServiceValue, name: string): ServiceValue | undefined {
  const found = portsOf(service).find((each) => each.name.toLowerCase() === name);
  if (found === undefined) return undefined;
  const addresses = Object.entries(service.taggedAddresses ?? {}).map(
    ([tag, { address }]): [string, ServiceAddress] => [tag, { address, port: found.port }],
  );
  return { ...service, port: found.port, taggedAddresses: Object.fromEntries(addresses) };
}

/** What contradicts itself in the ports of a service. */
export function portProblems(service: Pick<ServiceValue, 'port' | 'extra'>): readonly string[] {
  const ports = portsOf(service);
  if (ports.length === 0) return [];
  const problems: string[] = [];
  if (service.port !== 0) problems.push('Port and Ports cannot both be set');
  if (ports.filter(({ isDefault }) => isDefault).length > 1)
    problems.push('Ports must not have more than one default');
  const names = new Set<string>();
  for (const { name, port } of ports) {
    if (name.trim() === '') problems.push('Each of Ports must have a Name');
    else if (names.has(name)) problems.push(`Ports has the name ${JSON.stringify(name)} more than once`);
    names.add(name);
    if (port < 1) problems.push(`Port ${port} of ${JSON.stringify(name)} must be above 0`);
  }
  if (problems.length === 0 && !ports.some(({ isDefault }) => isDefault))
    problems.push('One of Ports must be the default');
  return problems;
}
