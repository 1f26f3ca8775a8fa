import type { Command, Option } from 'commander';
import { CommandFailure, during } from '../../../compat/client/failure.ts';
import { boolFlag, textFlag, uintFlag } from '../../../compat/client/flags.ts';
import { addConsulCommand, addGroup } from '../command.ts';

type Autopilot = Readonly<Record<string, unknown>>;

interface State {
  readonly Healthy: boolean;
  readonly FailureTolerance: number;
  readonly OptimisticFailureTolerance?: number;
  readonly Leader: string;
  readonly Voters: readonly string[] | null;
  readonly Servers: Readonly<Record<string, Server>> | null;
}

interface Server {
  readonly Name: string;
  readonly Address: string;
  readonly Version: string;
  readonly Status: string;
  readonly NodeType: string;
  readonly NodeStatus: string;
  readonly Healthy: boolean;
  readonly LastContact: string;
  readonly LastTerm: number;
  readonly LastIndex: number | bigint;
  readonly Meta?: Readonly<Record<string, string>> | null;
}

export function addAutopilot(operator: Command): void {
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
  addConsulCommand<object>(autopilot, 'state', {
    summary: 'Show the health of the servers',
    description: 'Shows the health of each server, and how many of them may fail.',
    asks: 'datacenter',
    run: async ({ api }) => {
      const state = await during(
        'Error querying Autopilot state',
        api().json<State>('GET', '/v1/operator/autopilot/state'),
      );
      return { text: stateText(state), json: state };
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

function stateText(state: State): string {
  return [
    ...labelled('', 30, {
      Healthy: state.Healthy,
      'Failure Tolerance': state.FailureTolerance,
      'Optimistic Failure Tolerance': state.OptimisticFailureTolerance ?? 0,
      Leader: state.Leader,
    }),
    'Voters:',
    ...(state.Voters ?? []).map((id) => `   ${id}`),
    'Servers:',
    ...byName(state.Servers).flatMap(([id, server]) => [`   ${id}`, ...serverLines(server)]),
    '',
  ].join('\n');
}

function serverLines(server: Server): readonly string[] {
  const meta = byName(server.Meta).map(
    ([name, value]) => `         ${JSON.stringify(name)}: ${JSON.stringify(value)}`,
  );
  return [
    ...labelled('      ', 17, {
      Name: server.Name,
      Address: server.Address,
      Version: server.Version,
      Status: server.Status,
      'Node Type': server.NodeType,
      'Node Status': server.NodeStatus,
      Healthy: server.Healthy,
      'Last Contact': server.LastContact,
      'Last Term': server.LastTerm,
      'Last Index': server.LastIndex,
    }),
    ...(meta.length === 0 ? [] : ['      Meta', ...meta]),
  ];
}

function labelled(
  indent: string,
  width: number,
  values: Readonly<Record<string, string | number | bigint | boolean>>,
): readonly string[] {
  return Object.entries(values).map(([label, value]) => `${indent}${`${label}:`.padEnd(width)}${value}`);
}

function byName<T>(
  values: Readonly<Record<string, T>> | null | undefined,
): readonly (readonly [string, T])[] {
  return Object.entries(values ?? {}).toSorted(([a], [b]) => (a < b ? -1 : 1));
}
