import type { Command } from 'commander';
import { Misuse, during } from '../../../compat/client/failure.ts';
import { boolFlag } from '../../../compat/client/flags.ts';
import { addConsulCommand, addGroup, expectOperands } from '../command.ts';
import { tabbed } from '../tabbed.ts';

interface UsageFlags {
  readonly allDatacenters?: boolean;
  readonly billable?: boolean;
  readonly connect?: boolean;
}

interface Usage {
  readonly Nodes: number;
  readonly Services: number;
  readonly BillableServiceInstances: number;
  readonly ConnectServiceInstances: Readonly<Record<string, number>> | null;
}

type ByDatacenter = readonly (readonly [datacenter: string, usage: Usage])[];

export function addUsage(operator: Command): void {
  const usage = addGroup(operator, 'usage', 'Count nodes and services');
  addConsulCommand<UsageFlags>(usage, 'instances', {
    summary: 'Count nodes, services and instances',
    description:
      'Counts the nodes, the services and their instances. Billable instances are those that are no part of a mesh.',
    asks: 'datacenter',
    flags: [
      boolFlag('all-datacenters', 'Count in all datacenters.'),
      boolFlag('billable', 'Leave out the instances of a mesh.'),
      boolFlag('connect', 'Show only the instances of a mesh.'),
    ],
    run: async ({ flags, operands, api: open }) => {
      expectOperands(operands, 0);
      if (flags.billable === true && flags.connect === true)
        throw new Misuse('Cannot specify both -billable and -connect flags');
      const api = open();
      const isGlobal = flags.allDatacenters === true;
      const count = async (): Promise<ByDatacenter> => {
        // One by one, since a gateway counts only its own datacenter.
        const names = isGlobal ? await api.json<readonly string[]>('GET', '/v1/catalog/datacenters') : [];
        const answers = await Promise.all(
          (isGlobal ? names.toSorted().map((dc) => ({ dc })) : [{}]).map((query) =>
            api.json<{ readonly Usage: Readonly<Record<string, Usage>> }>('GET', '/v1/operator/usage', {
              query,
            }),
          ),
        );
        return answers.flatMap(({ Usage }) => Object.entries(Usage));
      };
      const all = await during('Error fetching usage information', count());
      const lines = [
        ...(flags.connect === true ? [] : billableLines(all, isGlobal)),
        ...(flags.billable === true ? [] : ['Connect Services', meshTable(all, isGlobal)]),
      ];
      return { text: lines.join('\n'), json: { Usage: Object.fromEntries(all) } };
    },
  });
}

function billableLines(all: ByDatacenter, isGlobal: boolean): readonly string[] {
  const total = (field: 'Nodes' | 'Services' | 'BillableServiceInstances'): number =>
    all.reduce((sum, [, usage]) => sum + usage[field], 0);
  return [
    `Billable Service Instances Total: ${total('BillableServiceInstances')}`,
    ...all.map(([name, usage]) => `${name} Billable Service Instances: ${usage.BillableServiceInstances}`),
    '\nBillable Services',
    table(
      ['Services', 'Service instances'],
      all.map(([name, usage]) => [name, usage.Services, usage.BillableServiceInstances]),
      isGlobal ? [total('Services'), total('BillableServiceInstances')] : undefined,
    ),
    '\n\nNodes',
    tabbed([
      ['Datacenter', 'Count', '', ''],
      ...all.map(([name, usage]) => [name, usage.Nodes]),
      ['', ''],
      ['Total', total('Nodes')],
    ]),
    '\n',
  ];
}

function meshTable(all: ByDatacenter, isGlobal: boolean): string {
  const rows = all.flatMap(([name, usage]) =>
    Object.entries(usage.ConnectServiceInstances ?? {})
      .toSorted(([a], [b]) => (a < b ? -1 : 1))
      .map(([kind, instances]) => [name, kind, instances] as const),
  );
  const total = rows.reduce((sum, row) => sum + row[2], 0);
  return table(['Type', 'Service instances'], rows, isGlobal ? ['', total] : undefined);
}

type Row = readonly (string | number)[];

/** Rows begin with their datacenter, which only a table with totals shows. */
function table(head: Row, rows: readonly Row[], totals: Row | undefined): string {
  if (totals === undefined) return tabbed([head, ...rows.map((row) => row.slice(1))]);
  return tabbed([['Datacenter', ...head], ...rows, ['', '', ''], ['Total', ...totals]]);
}
