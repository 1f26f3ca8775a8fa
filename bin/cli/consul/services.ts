import type { Command } from 'commander';
import { isJsonObject, type JsonValue } from '../../../compat/wire/go-json.ts';
import { CommandFailure, Misuse, during } from '../shared/failure.ts';
import { intFlag, listFlag, pairsFlag, textFlag } from '../shared/flags.ts';
import type { Api } from './api.ts';
import { addConsulCommand, addGroup } from './command.ts';

interface RegisterFlags {
  readonly address?: string;
  readonly id?: string;
  readonly kind?: string;
  readonly meta?: Readonly<Record<string, string>>;
  readonly name?: string;
  readonly port?: number;
  readonly tag?: readonly string[];
  readonly taggedAddress?: Readonly<Record<string, string>>;
}

type Definition = Readonly<Record<string, unknown>>;

export function registerServices(program: Command): void {
  const services = addGroup(program, 'services', 'Register and deregister services of a gateway');
  addConsulCommand<RegisterFlags>(services, 'register', {
    summary: 'Register services',
    description:
      'Registers the service that the flags describe, or all services of configuration files, with the gateway that\n' +
      'is asked. It keeps them until they are deregistered.',
    operands: '[FILE...]',
    asks: 'agent',
    flags: [
      textFlag('address', 'address', 'Where it listens. Default: the address of the gateway.'),
      textFlag('id', 'id', 'Default: its name.'),
      textFlag('kind', 'kind', 'For proxies of a mesh.'),
      pairsFlag('meta', 'Metadata.'),
      textFlag('name', 'name', 'Its name.'),
      intFlag('port', 'port', 'Its port.'),
      listFlag('tag', 'tag', 'A tag.'),
      pairsFlag('tagged-address', 'An address by the name of a network, as in lan=10.0.0.1:80.'),
    ],
    after: 'Exit codes: 0 registered; 1 one was not: those that were printed before it are.',
    run: async ({ flags, operands, api: open, say }) => {
      const byFlags = (flags.name ?? '') !== '' || (flags.id ?? '') !== '';
      checkSource('registration', 'argument or flags', byFlags, operands);
      const definitions = byFlags ? [definitionOf(flags)] : await definitionsIn(operands);
      const api = open();
      const names: string[] = [];
      for (const definition of definitions) {
        const name = nameOf(definition);
        await during(
          `Error registering service ${JSON.stringify(name)}`,
          api.done('PUT', '/v1/agent/service/register', { body: definition }),
        );
        say(`Registered service: ${name}`);
        names.push(name);
      }
      return { json: names };
    },
  });
  addConsulCommand<{ readonly id?: string }>(services, 'deregister', {
    summary: 'Deregister services',
    description: 'Deregisters the service with this id, or all services of configuration files.',
    operands: '[FILE...]',
    asks: 'agent',
    flags: [textFlag('id', 'id', 'The service.')],
    run: async ({ flags, operands, api: open, say }) => {
      const byId = (flags.id ?? '') !== '';
      checkSource('deregistration', 'argument or -id', byId, operands);
      const ids = byId ? [flags.id ?? ''] : (await definitionsIn(operands)).map(idOf);
      const api = open();
      for (const id of ids) {
        await during(`Error deregistering service ${JSON.stringify(id)}`, deregister(api, id));
        say(`Deregistered service: ${id}`);
      }
      return { json: ids };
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

function definitionOf(flags: RegisterFlags): Definition {
  return {
    Kind: flags.kind,
    ID: flags.id,
    Name: flags.name,
    Port: flags.port,
    Address: flags.address,
    Tags: flags.tag,
    Meta: flags.meta,
    TaggedAddresses:
      flags.taggedAddress &&
      Object.fromEntries(
        Object.entries(flags.taggedAddress).map(([name, text]) => [name, addressAndPort(text)]),
      ),
  };
}

function addressAndPort(text: string): { readonly Address: string; readonly Port?: number } {
  const [, address = text, port] = /^(.*):(\d+)$/.exec(text) ?? [];
  return {
    Address: address.replaceAll(/^\[|\]$/g, ''),
    ...(port === undefined ? {} : { Port: Number(port) }),
  };
}

/** The services of these files, read as the agent would read them, in the form that the API takes. */
async function definitionsIn(paths: readonly string[]): Promise<readonly Definition[]> {
  const { readSources, parseSource } = await import('../../../compat/config/config-sources.ts');
  const { decodeFragment } = await import('../../../compat/config/decode-fragment.ts');
  const { renderProblems } = await import('../../../compat/config/problems.ts');
  const definitions: Definition[] = [];
  for (const path of paths) {
    const { sources, problems } = await readSources([path], undefined);
    if (problems.length > 0) throw new CommandFailure(`Error: ${renderProblems(problems)}`);
    for (const source of sources) {
      const parsed = parseSource(source);
      if (!parsed.ok) throw new CommandFailure(`Error: failed to parse ${source.name}: ${parsed.error}`);
      const { fragment, problems: wrong } = decodeFragment(parsed.value, source.name);
      if (wrong.length > 0) throw new CommandFailure(`Error: ${renderProblems(wrong)}`);
      const { service, services = [] } = fragment as {
        readonly service?: JsonValue;
        readonly services?: readonly JsonValue[];
      };
      for (const each of service === undefined ? services : [service, ...services]) {
        definitions.push(apiForm(each) as Definition);
      }
    }
  }
  return definitions;
}

/** Fields with names that people choose. */
const ownNames = new Set(['meta', 'header', 'tagged_addresses', 'config']);

/** `enable_tag_override` of a file is `EnableTagOverride` in the API, which reads it without case. */
function apiForm(value: JsonValue): JsonValue {
  if (Array.isArray(value)) return value.map(apiForm);
  if (!isJsonObject(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, field]) => [
      name.replaceAll('_', ''),
      ownNames.has(name) ? field : apiForm(field),
    ]),
  );
}

function nameOf(definition: Definition): string {
  return textOf(definition['Name'] ?? definition['name']);
}

function idOf(definition: Definition): string {
  return textOf(definition['id']) || nameOf(definition);
}

function textOf(value: unknown): string {
  return typeof value === 'string' ? value : '';
}
