import type { Command } from 'commander';
import { renderJson } from '../../compat/wire/go-json.ts';
import { addConsulCommand, expectOperands } from '../consul/command.ts';
import { addConsulKeyring, type KeyringRow } from '../consul/keyring.ts';
import { during, Misuse } from '../../compat/client/failure.ts';
import { jsonFlag, type JsonFlag } from './fleet-client.ts';
import { boolFlag } from '../../compat/client/flags.ts';

interface ListFlags extends JsonFlag {
  readonly localOnly?: boolean;
}

/** `grapevine keyring list|install|use|remove`: the keys that gossip is encrypted with. */
export function registerKeyring(program: Command): void {
  const keyring = program
    .command('keyring')
    .summary('Show and change the keys that encrypt gossip')
    .description(
      'Every gateway encrypts with the primary key of its keyring, and decrypts with any of its keys. So you can rotate a\n' +
        'key without downtime, in four steps. Each asks all live gateways, and names those that failed. A gateway that is\n' +
        'down keeps its old keyring: start it before you remove the old key.',
    )
    .usage('<command> [flags]')
    .addHelpText(
      'after',
      `
To change the key:
  $ NEW=$(grapevine keygen)
  $ grapevine keyring install "$NEW"    # everybody can read it
  $ grapevine keyring use "$NEW"        # everybody writes with it
  $ grapevine keyring list              # the old one is nobody's primary any more
  $ grapevine keyring remove "$OLD"

A gateway whose gossip is not encrypted has no keyring: start all of them with -encrypt first.`,
    );
  addConsulKeyring(keyring);
  addConsulCommand<ListFlags>(keyring, 'list', {
    summary: 'List the keys, and how many gateways have each',
    description: 'Asks every live gateway for its keys. `primary` is what gossip is encrypted with.',
    asks: 'agent',
    flagsAnywhere: true,
    flags: [boolFlag('local-only', 'Ask within the LAN pool only.'), jsonFlag()],
    run: async ({ flags, api }) => {
      const query = flags.localOnly === true ? { 'local-only': 'true' } : {};
      const rows = await during(
        'Error listing keys',
        api().json<readonly KeyringRow[]>('GET', '/v1/operator/keyring', { query }),
      );
      return { text: flags.json === true ? renderJson(rows, 4) : renderKeyring(rows), json: rows };
    },
  });
  for (const [name, method, summary, done] of orders) {
    addConsulCommand<object>(keyring, name, {
      summary,
      description: `${summary}.`,
      operands: 'KEY',
      asks: 'agent',
      flagsAnywhere: true,
      run: async ({ operands, api }) => {
        const [key] = operands;
        if (key === undefined) throw new Misuse('Missing KEY argument');
        expectOperands(operands, 1);
        await during(
          'Error with the key',
          api().done(method, '/v1/operator/keyring', { body: { Key: key } }),
        );
        return { text: done, json: true };
      },
    });
  }
}

const orders = [
  ['install', 'POST', 'Put a key into the ring of every gateway', 'The key is on every gateway.'],
  ['use', 'PUT', 'Encrypt with a key that every gateway has', 'Every gateway encrypts with the key.'],
  [
    'remove',
    'DELETE',
    'Take a key that is not the primary one out of every ring',
    'The key is on no gateway.',
  ],
] as const;

/** Pools with their keys, as `consul keyring -list` shows them; which key is the primary one is said beside it. */
export function renderKeyring(rows: readonly KeyringRow[]): string {
  return rows
    .map(({ WAN, Datacenter, Keys, PrimaryKeys, NumNodes }) => {
      const lines = Object.entries(Keys ?? {}).map(([key, existing]) => {
        const primary = PrimaryKeys?.[key] ?? 0;
        const use = primary === 0 ? '' : primary === NumNodes ? ' primary' : ` primary on ${primary}`;
        return `  ${key} [${existing}/${NumNodes}]${use}`;
      });
      return [`${WAN ? 'WAN' : `${Datacenter} (LAN)`}:`, ...lines].join('\n');
    })
    .join('\n\n');
}
