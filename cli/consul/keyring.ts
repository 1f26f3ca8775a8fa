import type { Command } from 'commander';
import { CommandFailure, Misuse, warnNoEffect } from '../../compat/client/failure.ts';
import { boolFlag, intFlag, textFlag } from '../../compat/client/flags.ts';
import { defineConsulCommand } from './command.ts';

/** One pool of `/v1/operator/keyring`. */
export interface KeyringRow {
  readonly WAN: boolean;
  readonly Datacenter: string;
  readonly Keys: Readonly<Record<string, number>> | null;
  readonly PrimaryKeys?: Readonly<Record<string, number>> | null;
  readonly Messages?: Readonly<Record<string, string>> | null;
  readonly NumNodes: number;
}

interface KeyringFlags {
  readonly install?: string;
  readonly list?: boolean;
  readonly listPrimary?: boolean;
  readonly localOnly?: boolean;
  readonly relayFactor?: number;
  readonly remove?: string;
  readonly use?: string;
}

const relayFactorMax = 5;

/** Consul's form of `keyring`, in which flags say what is to be done. */
export function addConsulKeyring(keyring: Command): void {
  defineConsulCommand<KeyringFlags>(keyring, {
    summary: keyring.summary(),
    description: keyring.description(),
    asks: 'agent',
    flags: [
      textFlag('install', 'key', 'As the command install.'),
      boolFlag('list', 'As the command list.'),
      boolFlag('list-primary', 'List the keys that gossip is encrypted with.'),
      boolFlag('local-only', 'With -list: ask within the LAN pool only.'),
      intFlag('relay-factor', 'members', 'From 0 to 5. Only Consul relays replies.'),
      textFlag('remove', 'key', 'As the command remove.'),
      textFlag('use', 'key', 'As the command use.'),
    ],
    run: async ({ flags, operands, api, say }) => {
      if (operands.length > 0) throw new Misuse(`Unknown command ${JSON.stringify(operands[0])}.`);
      const given = actions.filter(({ flag }) => Boolean(flags[flag]));
      const [action, ...more] = given;
      if (action === undefined) throw new Misuse(`Say what is to be done: ${names}.`);
      if (more.length > 0) throw new Misuse('Only a single action is allowed');
      const relays = flags.relayFactor ?? 0;
      if (relays < 0 || relays > relayFactorMax) {
        throw new Misuse(`Error parsing relay factor: Relay factor must be in range: [0, ${relayFactorMax}]`);
      }
      if (flags.localOnly === true && action.flag !== 'list') {
        throw new Misuse('Error validating local-only: local-only can only be set for list requests');
      }
      if (relays > 0) warnNoEffect('-relay-factor at a gateway', 'it asks every member directly');
      say(`==> ${action.doing}...`);
      const query = {
        ...(relays === 0 ? {} : { 'relay-factor': String(relays) }),
        ...(flags.localOnly === true ? { 'local-only': 'true' } : {}),
      };
      const { method } = action;
      try {
        if (method === 'GET') {
          const rows = await api().json<readonly KeyringRow[]>(method, '/v1/operator/keyring', { query });
          return { text: pools(rows, action.flag === 'listPrimary'), json: rows };
        }
        await api().done(method, '/v1/operator/keyring', { query, body: { Key: flags[action.flag] } });
        return { json: true };
      } catch (error) {
        throw error instanceof CommandFailure ? new CommandFailure(`error: ${error.message}`) : error;
      }
    },
  });
}

const actions = [
  { flag: 'list', method: 'GET', doing: 'Gathering installed encryption keys' },
  { flag: 'listPrimary', method: 'GET', doing: 'Gathering installed primary encryption keys' },
  { flag: 'install', method: 'POST', doing: 'Installing new gossip encryption key' },
  { flag: 'use', method: 'PUT', doing: 'Changing primary gossip encryption key' },
  { flag: 'remove', method: 'DELETE', doing: 'Removing gossip encryption key' },
] as const;

const names = 'list, install, use or remove';

function pools(rows: readonly KeyringRow[], primary: boolean): string {
  return rows
    .map(({ WAN, Datacenter, Keys, PrimaryKeys, Messages, NumNodes }) => {
      const keys = Object.entries((primary ? PrimaryKeys : Keys) ?? {});
      const lines = keys.map(([key, nodes]) => `  ${key} [${nodes}/${NumNodes}]`);
      const said = Object.entries(Messages ?? {}).map(([from, text]) => `  ===> ${from}: ${text}`);
      return `\n${[`${WAN ? 'WAN' : `${Datacenter} (LAN)`}:`, ...said, ...lines].join('\n')}`;
    })
    .join('\n');
}
