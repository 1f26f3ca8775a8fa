import type { Command } from 'commander';
import { renderJson } from '../../../compat/wire/go-json.ts';
import { addConsulCommand, expectOperands } from '../command.ts';
import { readKeys, withoutSlash, type KvEntry } from './entry.ts';

export function addKvExport(parent: Command): void {
  addConsulCommand<object>(parent, 'export', {
    summary: 'Print all below a prefix as JSON',
    description: 'Prints all keys that begin with the prefix, with values in base64, for `kv import`.',
    operands: '[PREFIX]',
    asks: 'datacenter',
    after: 'Example:\n  $ grapevine kv export app/ > app.json',
    run: async ({ operands, api }) => {
      expectOperands(operands, 1);
      const prefix = withoutSlash(operands[0] ?? '');
      const entries = await readKeys<KvEntry>(api(), prefix, { recurse: '' });
      const exported = entries.map(({ Key, Flags, Value }) => ({
        key: Key,
        flags: Flags,
        value: Value ?? '',
      }));
      return {
        text: renderJson(exported, 1).replaceAll(/^ +/gm, (blanks) => '\t'.repeat(blanks.length)),
        json: exported,
      };
    },
  });
}
