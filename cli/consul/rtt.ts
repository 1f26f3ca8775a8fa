import type { Command } from 'commander';
import { vivaldiSeconds, type Coordinate } from '../../src/state/catalog/coordinates.ts';
import { CommandFailure, Misuse, during } from '../../compat/client/failure.ts';
import { boolFlag } from '../../compat/client/flags.ts';
import type { Api } from '../../compat/client/api.ts';
import { addConsulCommand } from './command.ts';

interface CoordinateRow {
  readonly Node: string;
  readonly Segment?: string;
  readonly Coord: {
    readonly Vec: readonly number[];
    readonly Error: number;
    readonly Adjustment: number;
    readonly Height: number;
  };
}

interface Area {
  readonly Datacenter: string;
  readonly Coordinates: readonly CoordinateRow[];
}

export function registerRtt(program: Command): void {
  addConsulCommand<{ readonly wan?: boolean }>(program, 'rtt', {
    summary: 'Estimate the round trip between two nodes',
    description:
      'Estimates how long a message takes from one node to another and back, by the coordinates that they\n' +
      'measured. The second node is by default that of the gateway that is asked.',
    operands: 'NODE [NODE]',
    asks: 'agent',
    flags: [boolFlag('wan', 'Between gateways of datacenters; they are named NODE.DATACENTER.')],
    run: async ({ flags, operands, api: open }) => {
      if (operands.length < 1 || operands.length > 2) {
        throw new Misuse('One or two node names must be specified');
      }
      const names = flags.wan === true ? operands.map(splitName) : [];
      const api = open();
      const [from = '', to = await ownName(api, flags.wan === true)] = operands;
      const coordinates =
        flags.wan === true
          ? await wanCoordinates(api, names.length === 1 ? [...names, splitName(to)] : names)
          : await lanCoordinates(api, [from, to]);
      const ms = vivaldiSeconds(coordinates[0], coordinates[1]) * 1000;
      const area = flags.wan === true ? 'WAN' : 'LAN';
      return {
        text: `Estimated ${from} <-> ${to} rtt: ${ms.toFixed(3)} ms (using ${area} coordinates)`,
        json: { From: from, To: to, RTTMs: ms, Area: area },
      };
    },
  });
}

function splitName(name: string): readonly [node: string, datacenter: string] {
  const dot = name.lastIndexOf('.');
  if (dot === -1) throw new Misuse('Node names must be specified as <node name>.<datacenter> with -wan');
  return [name.slice(0, dot), name.slice(dot + 1)];
}

async function ownName(api: Api, wan: boolean): Promise<string> {
  const self = await during(
    'Unable to look up agent info',
    api.json<{ readonly Config: { readonly NodeName: string; readonly Datacenter: string } }>(
      'GET',
      '/v1/agent/self',
    ),
  );
  return wan ? `${self.Config.NodeName}.${self.Config.Datacenter}` : self.Config.NodeName;
}

async function lanCoordinates(
  api: Api,
  names: readonly [string, string],
): Promise<readonly [Coordinate, Coordinate]> {
  const rows = await during(
    'Error getting coordinates',
    api.json<readonly CoordinateRow[]>('GET', '/v1/coordinate/nodes'),
  );
  const find = (name: string): Coordinate => {
    const row = rows.find(({ Node }) => isSame(Node, name));
    if (row === undefined)
      throw new CommandFailure(`Could not find a coordinate for node ${JSON.stringify(name)}`);
    return coordinateOf(row);
  };
  return [find(names[0]), find(names[1])];
}

async function wanCoordinates(
  api: Api,
  names: readonly (readonly [node: string, datacenter: string])[],
): Promise<readonly [Coordinate, Coordinate]> {
  const areas = await during(
    'Error getting coordinates',
    api.json<readonly Area[]>('GET', '/v1/coordinate/datacenters'),
  );
  const find = ([node, datacenter]: readonly [string, string] = ['', '']): Coordinate => {
    const row = areas
      .find(({ Datacenter }) => Datacenter === datacenter)
      ?.Coordinates.find(({ Node }) => isSame(Node, node) || isSame(Node, `${node}.${datacenter}`));
    if (row === undefined) {
      throw new CommandFailure(
        `Could not find a coordinate for node ${JSON.stringify(`${node}.${datacenter}`)}`,
      );
    }
    return coordinateOf(row);
  };
  return [find(names[0]), find(names[1])];
}

function isSame(a: string, b: string): boolean {
  return a.toLowerCase() === b.toLowerCase();
}

function coordinateOf({ Coord }: CoordinateRow): Coordinate {
  return { vec: [...Coord.Vec], error: Coord.Error, adjustment: Coord.Adjustment, height: Coord.Height };
}
