import type { Command, Option } from 'commander';
import { CommandFailure, Misuse, during } from '../shared/failure.ts';
import { boolFlag, textFlag, uintFlag } from '../shared/flags.ts';
import { columns } from '../shared/table.ts';
import { addConsulCommand, addGroup } from './command.ts';

interface RaftServer {
  readonly ID: string;
  readonly Node: string;
  readonly Address: string;
  readonly Leader: boolean;
  readonly Voter: boolean;
  readonly ProtocolVersion: string;
}

type Autopilot = Readonly<Record<string, unknown>>;

export function registerOperator(program: Command): void {
  const operator = addGroup(
    program,
    'operator',
    "Show what Consul's operators look at",
    'A fleet has no Raft: its gateways show as the peers, the owner of the root zone as their leader.',
  );
  const raft = addGroup(operator, 'raft', 'List the servers');
  addConsulCommand<object>(raft, 'list-peers', {
    summary: 'List the servers',
    description: 'Lists the servers, and which of them leads.',
    asks: 'datacenter',
    run: async ({ api }) => {
      const answer = await during(
        'Error getting peers: Failed to retrieve raft configuration',
        api().json<{ readonly Servers: readonly RaftServer[] }>('GET', '/v1/operator/raft/configuration'),
      );
      const rows = answer.Servers.map(({ Node, ID, Address, Leader, Voter, ProtocolVersion }) => [
        Node,
        ID,
        Address,
        Leader ? 'leader' : 'follower',
        String(Voter),
        ProtocolVersion,
      ]);
      const head = ['Node', 'ID', 'Address', 'State', 'Voter', 'RaftProtocol'];
      return { text: columns([head, ...rows]), json: answer };
    },
  });
  addConsulCommand<{ readonly address?: string; readonly id?: string }>(raft, 'remove-peer', {
    summary: 'Remove a server that is gone',
    description: 'Removes a Consul server from its Raft peers. A gateway refuses: use `force-leave` there.',
    asks: 'datacenter',
    flags: [textFlag('address', 'host:port', 'Address of the server.'), textFlag('id', 'id', 'Its id.')],
    run: async ({ flags: { address = '', id = '' }, api }) => {
      if (address === '' && id === '') {
        throw new Misuse('Error removing peer: an address or id is required for the peer to remove');
      }
      if (address !== '' && id !== '') {
        throw new Misuse('Error removing peer: cannot give both an address and id');
      }
      await during(
        'Error removing peer',
        api().done('DELETE', '/v1/operator/raft/peer', { query: address === '' ? { id } : { address } }),
      );
      const named = address === '' ? `id ${JSON.stringify(id)}` : `address ${JSON.stringify(address)}`;
      return { text: `Removed peer with ${named}`, json: true };
    },
  });
  const autopilot = addGroup(operator, 'autopilot', 'Show and change how dead servers are removed');
  addConsulCommand<object>(autopilot, 'get-config', {
    summary: 'Show the settings',
    description: 'Shows the settings of autopilot.',
    asks: 'datacenter',
    run: async ({ api }) => {
      const config = await during(
        'Error querying Autopilot configuration',
        api().json<Autopilot>('GET', path),
      );
      return {
        text: settings.map(({ field }) => `${field} = ${shown(config[field])}`).join('\n'),
        json: config,
      };
    },
  });
  addConsulCommand<Autopilot>(autopilot, 'set-config', {
    summary: 'Change the settings',
    description: 'Changes the settings that are given, and leaves the others.',
    asks: 'datacenter',
    flags: settings.map(({ flag }) => flag()),
    run: async ({ flags, api: open }) => {
      const api = open();
      const config = await during('Error querying Autopilot configuration', api.json<Autopilot>('GET', path));
      const given = settings.flatMap(({ flag, field }) => {
        const value = flags[flag().attributeName()];
        return value === undefined ? [] : [[field, value]];
      });
      const changed = { ...config, ...Object.fromEntries(given) };
      const body = await during(
        'Error setting Autopilot configuration',
        api.done('PUT', path, { query: { cas: String(config['ModifyIndex']) }, body: changed }),
      );
      if (body.toString().trim() !== 'true') {
        throw new CommandFailure('Configuration could not be atomically updated, please try again');
      }
      return { text: 'Configuration updated!', json: true };
    },
  });
}

const path = '/v1/operator/autopilot/configuration';

const settings: readonly { readonly field: string; flag: () => Option }[] = [
  {
    field: 'CleanupDeadServers',
    flag: () => boolFlag('cleanup-dead-servers', 'Remove dead servers by themselves.'),
  },
  {
    field: 'LastContactThreshold',
    flag: () =>
      textFlag('last-contact-threshold', 'duration', 'Silence after which a server counts as unhealthy.'),
  },
  {
    field: 'MaxTrailingLogs',
    flag: () => uintFlag('max-trailing-logs', 'entries', 'How far a healthy server may be behind.'),
  },
  {
    field: 'MinQuorum',
    flag: () => uintFlag('min-quorum', 'servers', 'How many servers are never removed.'),
  },
  {
    field: 'ServerStabilizationTime',
    flag: () =>
      textFlag(
        'server-stabilization-time',
        'duration',
        'How long a new server must be healthy before it votes.',
      ),
  },
  { field: 'RedundancyZoneTag', flag: () => textFlag('redundancy-zone-tag', 'name', 'Consul Enterprise.') },
  {
    field: 'DisableUpgradeMigration',
    flag: () => boolFlag('disable-upgrade-migration', 'Consul Enterprise.'),
  },
  { field: 'UpgradeVersionTag', flag: () => textFlag('upgrade-version-tag', 'name', 'Consul Enterprise.') },
];

function shown(value: unknown): string {
  return typeof value === 'string' && !/^\d/.test(value) ? JSON.stringify(value) : String(value);
}
