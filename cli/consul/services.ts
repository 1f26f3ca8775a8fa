import type { Command } from 'commander';
import { CommandFailure, Misuse, during, warnNoEffect } from '../../compat/client/failure.ts';
import { intFlag, listFlag, pairsFlag, textFlag } from '../../compat/client/flags.ts';
import { columns } from '../../compat/text/table.ts';
import type { Api, ApiFlags } from '../../compat/client/api.ts';
import { addConsulCommand, addGroup, warnOfDatacenterFlags } from './command.ts';
import { addRefused } from './refused.ts';

interface RegisterFlags extends ApiFlags {
  readonly address?: string;
  readonly id?: string;
  readonly kind?: string;
  readonly meta?: Readonly<Record<string, string>>;
  readonly name?: string;
  readonly port?: number;
  readonly socket?: string;
  readonly tag?: readonly string[];
  readonly taggedAddress?: Readonly<Record<string, string>>;
}

interface Registration {
  readonly name: string;
  readonly body: object;
}

interface ExportedService {
  readonly Service: string;
  readonly Consumers?: { readonly Peers?: readonly string[] };
}

export function registerServices(program: Command): void {
  const services = addGroup(program, 'services', 'Register and deregister services of a gateway');
  addConsulCommand<RegisterFlags>(services, 'register', {
    summary: 'Register services',
    description:
      'Registers the service that the flags describe, or all services of configuration files, with the gateway that\n' +
      'is asked. It keeps them until they are deregistered.',
    operands: '[FILE...]',
    asks: 'datacenter',
    flags: [
      textFlag('address', 'address', 'Where it listens. Default: the address of the gateway.'),
      textFlag('id', 'id', 'Default: its name.'),
      textFlag('kind', 'kind', 'For proxies of a mesh.'),
      pairsFlag('meta', 'Metadata.'),
      textFlag('name', 'name', 'Its name.'),
      intFlag('port', 'port', 'Its port.'),
      textFlag('socket', 'path', 'Its Unix socket, in place of address and port.'),
      listFlag('tag', 'tag', 'A tag.'),
      pairsFlag('tagged-address', 'An address by the name of a network, as in lan=10.0.0.1:80.'),
    ],
    after: 'Exit codes: 0 registered; 1 one was not: those that were printed before it are.',
    run: async ({ flags, operands, api: open, say }) => {
      const byFlags = (flags.name ?? '') !== '';
      checkSource('registration', 'argument or flags', byFlags, operands);
      warnOfDatacenterFlags(flags);
      const registrations = byFlags ? [fromFlags(flags)] : await fromFiles(operands, flags);
      const api = open();
      const names: string[] = [];
      for (const { name, body } of registrations) {
        await during(
          `Error registering service ${JSON.stringify(name)}`,
          api.done('PUT', '/v1/agent/service/register', { body }),
        );
        say(`Registered service: ${name}`);
        names.push(name);
      }
      return { json: names };
    },
  });
  addConsulCommand<ApiFlags & { readonly id?: string }>(services, 'deregister', {
    summary: 'Deregister services',
    description: 'Deregisters the service with this id, or all services of configuration files.',
    operands: '[FILE...]',
    asks: 'datacenter',
    flags: [textFlag('id', 'id', 'The service.')],
    run: async ({ flags, operands, api: open, say }) => {
      const byId = (flags.id ?? '') !== '';
      checkSource('deregistration', 'argument or -id', byId, operands);
      warnOfDatacenterFlags(flags);
      const ids = byId ? [flags.id ?? ''] : await idsIn(operands);
      const api = open();
      for (const id of ids) {
        await during(`Error deregistering service ${JSON.stringify(id)}`, deregister(api, id));
        say(`Deregistered service: ${id}`);
      }
      return { json: ids };
    },
  });
  addRefused(services, 'export', 'Grapevine has no cluster peering and no partitions to export a service to');
  addConsulCommand<{ readonly filter?: string }>(services, 'exported-services', {
    summary: 'List the services that peers can see',
    description: 'Lists the services that a Consul exports to its peers. A gateway exports none.',
    asks: 'datacenter',
    flags: [
      textFlag('filter', 'expression', 'Refused where there is something to filter: use -format=json.'),
    ],
    run: async ({ flags, api }) => {
      const all = await during(
        'Error reading exported services',
        api().json<readonly ExportedService[] | null>('GET', '/v1/exported-services'),
      );
      if (all === null || all.length === 0) return { text: 'No exported services found', json: [] };
      if (flags.filter)
        throw new CommandFailure(
          '-filter is not supported for exported services: filter the output of -format=json',
        );
      const rows = all.map(({ Service, Consumers }) => [Service, (Consumers?.Peers ?? []).join(', ')]);
      return { text: columns([['Service', 'Consumer Peers'], ...rows]), json: all };
    },
  });
}

async function deregister(api: Api, id: string): Promise<void> {
  await api.done('PUT', `/v1/agent/service/deregister/${encodeURIComponent(id)}`);
}

function checkSource(doing: string, wanted: string, byFlags: boolean, files: readonly string[]): void {
  if (byFlags && files.length > 0) throw new Misuse(`Service ${doing} requires arguments or -id, not both.`);
  if (!byFlags && files.length === 0) throw new Misuse(`Service ${doing} requires at least one ${wanted}.`);
}

function fromFlags(flags: RegisterFlags): Registration {
  checkAddress(flags.address, 'when using CLI flags. Use -port flag instead');
  const body = {
    Kind: flags.kind,
    ID: flags.id,
    Name: flags.name,
    Port: flags.port,
    Address: flags.address,
    SocketPath: flags.socket,
    Tags: flags.tag,
    Meta: flags.meta,
    TaggedAddresses:
      flags.taggedAddress &&
      Object.fromEntries(
        Object.entries(flags.taggedAddress).map(([name, text]) => [name, addressAndPort(text)]),
      ),
  };
  return { name: flags.name ?? '', body };
}

function addressAndPort(text: string): { readonly Address: string; readonly Port?: number } {
  const [, address = text, port] = /^(.*):(\d+)$/.exec(text) ?? [];
  return {
    Address: address.replaceAll(/^\[|\]$/g, ''),
    ...(port === undefined ? {} : { Port: Number(port) }),
  };
}

const serviceFlags = ['address', 'id', 'kind', 'meta', 'port', 'socket', 'tag', 'taggedAddress'] as const;

async function fromFiles(paths: readonly string[], flags: RegisterFlags): Promise<readonly Registration[]> {
  for (const name of serviceFlags.filter((each) => flags[each] !== undefined)) {
    warnNoEffect(`-${name.replace('Address', '-address')}`, 'the files describe the services');
  }
  const { registrationOf, servicesIn } = await import('./service-files.ts');
  return (await servicesIn(paths)).map((service) => {
    const name = service.name ?? '';
    checkAddress(service.address, `for service '${name}'. Use port field instead`);
    return { name, body: registrationOf(service) };
  });
}

async function idsIn(paths: readonly string[]): Promise<readonly string[]> {
  const { servicesIn } = await import('./service-files.ts');
  return (await servicesIn(paths)).map(({ id, name = '' }) => id || name);
}

/** An agent takes any text as an address. Nobody could connect to these. */
function checkAddress(address = '', where: string): void {
  const failed = `Invalid Service address ${where}`;
  if (/^(?:\[.*\]|[^:]*):[^:]+$/.test(address))
    throw new Misuse(`${failed}: address should not contain port`);
  if (/\.\.|:::|::.*::|^\d+(?:\.\d+){4,}$/.test(address))
    throw new Misuse(`${failed}: malformed IP address: ${address}`);
}
