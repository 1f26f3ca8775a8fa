import type { Command } from 'commander';
import { during } from '../../compat/client/failure.ts';
import { boolFlag, pairsFlag, textFlag } from '../../compat/client/flags.ts';
import { columns } from '../../compat/text/table.ts';
import {
  addConsulCommand,
  addGroup,
  expectOperands,
  warnOfDatacenterFlags,
  type Printed,
} from './command.ts';
import type { ApiFlags } from '../../compat/client/api.ts';
import { readDataSource } from './data-source.ts';

interface NodeRow {
  readonly ID: string;
  readonly Node: string;
  readonly Address: string;
  readonly Datacenter: string;
  readonly TaggedAddresses: Readonly<Record<string, string>> | null;
  readonly Meta?: Readonly<Record<string, string>> | null;
  /** So it is called beside a service. */
  readonly NodeMeta?: Readonly<Record<string, string>> | null;
}

interface NodesFlags {
  readonly detailed?: boolean;
  readonly filter?: string;
  readonly near?: string;
  readonly nodeMeta?: Readonly<Record<string, string>>;
  readonly service?: string;
}

interface ServicesFlags {
  readonly node?: string;
  readonly nodeMeta?: Readonly<Record<string, string>>;
  readonly tags?: boolean;
}

export function registerCatalog(program: Command): void {
  const catalog = addGroup(program, 'catalog', 'List datacenters, nodes and services');
  addConsulCommand<ApiFlags>(catalog, 'datacenters', {
    summary: 'List the datacenters',
    description: 'Lists the datacenters that the gateway knows, the nearest first.',
    asks: 'datacenter',
    run: async ({ flags, operands, api }) => {
      expectOperands(operands, 0);
      warnOfDatacenterFlags(flags);
      const all = await during(
        'Error listing datacenters',
        api().json<readonly string[]>('GET', '/v1/catalog/datacenters'),
      );
      return { text: all.join('\n'), json: all };
    },
  });
  addConsulCommand<NodesFlags>(catalog, 'nodes', {
    summary: 'List nodes',
    description: 'Lists the nodes of the catalog, or those that have a service.',
    asks: 'datacenter',
    flags: [
      boolFlag('detailed', 'Show all addresses and metadata.'),
      textFlag(
        'filter',
        'expression',
        'Show only nodes that match this expression, or the one in @file or - for stdin.',
      ),
      textFlag('near', 'node', 'Sort by the round trip from this node; _agent is the gateway that is asked.'),
      pairsFlag('node-meta', 'Show only nodes with this metadata.'),
      textFlag('service', 'name', 'Show only nodes that have this service.'),
    ],
    run: async ({ flags, operands, api }) => {
      expectOperands(operands, 0);
      const path = flags.service
        ? `/v1/catalog/service/${encodeURIComponent(flags.service)}`
        : '/v1/catalog/nodes';
      const filter =
        flags.filter && readDataSource(flags.filter, 'Could not process filter argument: ').toString();
      const query = { near: flags.near, filter, 'node-meta': metaParameters(flags.nodeMeta) };
      const nodes = await during(
        flags.service ? 'Error listing nodes for service' : 'Error listing nodes',
        api().json<readonly NodeRow[]>('GET', path, { query }),
      );
      if (nodes.length === 0) return nothing('nodes');
      return { text: nodesTable(nodes, flags.detailed === true), json: nodes };
    },
  });
  addConsulCommand<ServicesFlags>(catalog, 'services', {
    summary: 'List services',
    description: 'Lists the services of the catalog, or those of one node.',
    asks: 'datacenter',
    flags: [
      textFlag('node', 'name', 'Show only the services of this node.'),
      pairsFlag('node-meta', 'Show only services of nodes with this metadata.'),
      boolFlag('tags', 'Show the tags of each service.'),
    ],
    run: async ({ flags, operands, api }) => {
      expectOperands(operands, 0);
      const query = { 'node-meta': metaParameters(flags.nodeMeta) };
      const services =
        flags.node === undefined || flags.node === ''
          ? await during('Error listing services', api().json<Tags>('GET', '/v1/catalog/services', { query }))
          : tagsOfNode(
              await during(
                'Error listing services for node',
                api().json<OfNode>('GET', `/v1/catalog/node/${encodeURIComponent(flags.node)}`, { query }),
              ),
            );
      const names = Object.keys(services).toSorted(byCodePoint);
      if (names.length === 0) return nothing('services');
      const width = Math.max(...names.map((name) => name.length)) + 6;
      const text = names
        .map((name) =>
          flags.tags === true
            ? name.padEnd(width) + (services[name] ?? []).toSorted(byCodePoint).join(',')
            : name,
        )
        .join('\n');
      return { text: text.trimEnd(), json: services };
    },
  });
}

type Tags = Readonly<Record<string, readonly string[]>>;

interface OfNode {
  readonly Services: Readonly<
    Record<string, { readonly Service: string; readonly Tags: readonly string[] | null }>
  >;
}

function tagsOfNode(node: OfNode | null): Tags {
  const tags: Record<string, readonly string[]> = Object.create(null);
  for (const { Service, Tags } of Object.values(node?.Services ?? {})) {
    tags[Service] = [...(tags[Service] ?? []), ...(Tags ?? [])];
  }
  return tags;
}

function nothing(what: string): Printed {
  console.error(`No ${what} match the given query - try expanding your search.`);
  return { json: [] };
}

function nodesTable(nodes: readonly NodeRow[], detailed: boolean): string {
  const head = ['Node', 'ID', 'Address', 'DC', ...(detailed ? ['TaggedAddresses', 'Meta'] : [])];
  const rows = nodes.map((node) => [
    node.Node,
    detailed ? node.ID : node.ID.slice(0, 8),
    node.Address,
    node.Datacenter,
    ...(detailed ? [pairs(node.TaggedAddresses), pairs(node.NodeMeta ?? node.Meta)] : []),
  ]);
  return columns([head, ...rows]);
}

function pairs(map: Readonly<Record<string, string>> | null | undefined): string {
  return Object.entries(map ?? {})
    .map(([name, value]) => `${name}=${value}`)
    .toSorted(byCodePoint)
    .join(', ');
}

/** The API takes `node-meta=key:value`, once for each. */
function metaParameters(meta: Readonly<Record<string, string>> | undefined): readonly string[] | undefined {
  return meta === undefined ? undefined : Object.entries(meta).map(([name, value]) => `${name}:${value}`);
}

function byCodePoint(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
