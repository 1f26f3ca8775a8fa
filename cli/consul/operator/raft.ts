import type { Command } from 'commander';
import { CommandFailure, Misuse, during } from '../../../compat/client/failure.ts';
import { textFlag } from '../../../compat/client/flags.ts';
import { columns, count } from '../../../compat/text/table.ts';
import { addConsulCommand, addGroup } from '../command.ts';

interface RaftServer {
  readonly ID: string;
  readonly Node: string;
  readonly Address: string;
  readonly Leader: boolean;
  readonly Voter: boolean;
  readonly ProtocolVersion: string;
  readonly LastIndex?: number | bigint;
}

export interface RaftConfiguration {
  readonly Servers: readonly RaftServer[];
}

export function addRaft(operator: Command): void {
  const raft = addGroup(operator, 'raft', 'List the servers');
  addConsulCommand<object>(raft, 'list-peers', {
    summary: 'List the servers',
    description: 'Lists the servers, and which of them leads.',
    asks: 'datacenter',
    run: async ({ api }) => {
      const answer = await during(
        'Error getting peers: Failed to retrieve raft configuration',
        api().json<RaftConfiguration>('GET', '/v1/operator/raft/configuration'),
      );
      return { text: peersTable(answer), json: answer };
    },
  });
  addConsulCommand<{ readonly address?: string; readonly id?: string }>(raft, 'remove-peer', {
    summary: 'Remove a server of Consul; a gateway refuses',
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
  addConsulCommand<{ readonly id?: string }>(raft, 'transfer-leader', {
    summary: 'Change the leader of Consul; a gateway refuses',
    description: 'Makes another Consul server the leader. A gateway refuses: use `zone delegate` there.',
    asks: 'datacenter',
    flags: [textFlag('id', 'id', 'The server. Default: any other.')],
    run: async ({ flags, api }) => {
      const failed = 'Error transferring leadership';
      const answer = await during(
        failed,
        api().json<{ readonly Success: boolean }>('POST', '/v1/operator/raft/transfer-leader', {
          query: { id: flags.id },
        }),
      );
      if (!answer.Success) throw new CommandFailure(`${failed}: the leader did not step down`);
      return { text: 'Success', json: answer };
    },
  });
}

export function peersTable({ Servers }: RaftConfiguration): string {
  const newest = Number(Servers.find(({ Leader }) => Leader)?.LastIndex ?? 0);
  const rows = Servers.map(({ Node, ID, Address, Leader, Voter, ProtocolVersion, LastIndex = 0 }) => [
    Node,
    ID,
    Address,
    Leader ? 'leader' : 'follower',
    String(Voter),
    ProtocolVersion || '<=1',
    String(LastIndex),
    Leader ? '-' : count(Math.max(0, newest - Number(LastIndex)), 'commit'),
  ]);
  const head = [
    'Node',
    'ID',
    'Address',
    'State',
    'Voter',
    'RaftProtocol',
    'Commit Index',
    'Trails Leader By',
  ];
  return columns([head, ...rows]);
}
