import type { Command } from 'commander';
import { CommandFailure, Misuse, warnNoEffect } from '../../../compat/client/failure.ts';
import { boolFlag, textFlag } from '../../../compat/client/flags.ts';
import type { Api } from '../../../compat/client/api.ts';
import { addConsulCommand, expectOperands, type Printed } from '../command.ts';
import { detailsOf, readKeys, valueOf, withoutSlash, type KvEntry } from './entry.ts';

interface GetFlags {
  readonly base64?: boolean;
  readonly detailed?: boolean;
  readonly keys?: boolean;
  readonly recurse?: boolean;
  readonly separator?: string;
}

export function addKvGet(parent: Command): void {
  addConsulCommand<GetFlags>(parent, 'get', {
    summary: 'Print a value, or what is below a prefix',
    description: 'Prints the value of a key. With -recurse or -keys it lists what is below a prefix.',
    operands: '[KEY_OR_PREFIX]',
    asks: 'datacenter',
    flags: [
      boolFlag('base64', 'Print values in base64.'),
      boolFlag('detailed', 'Print flags, indexes and the session with each value.'),
      boolFlag('keys', 'List keys only: up to the next separator, or with -recurse all of them.'),
      boolFlag('recurse', 'Print all keys below the prefix.'),
      textFlag('separator', 'text', 'Where -keys cuts off. Default: /.'),
    ],
    after: 'Exit codes: 0 done; 1 the key does not exist, or it could not be read.',
    run: async ({ flags, operands, api }) => {
      expectOperands(operands, 1);
      const key = withoutSlash(operands[0] ?? '');
      const isOneLevel = flags.keys === true && flags.recurse !== true;
      if (flags.separator !== undefined && !isOneLevel)
        warnNoEffect('-separator', 'it is for -keys without -recurse');
      if (flags.detailed === true && isOneLevel) warnNoEffect('-detailed', 'with -keys it needs -recurse');
      if (flags.base64 === true && flags.keys === true) warnNoEffect('-base64', '-keys prints no values');
      if (isOneLevel) return listKeys(api(), key, flags.separator ?? '/');
      if (flags.keys === true && flags.detailed !== true) return listKeys(api(), key, '');
      if (flags.recurse === true) return listEntries(api(), key, flags);
      if (key === '') throw new Misuse('Error! Missing KEY argument');
      const [entry] = await readKeys<KvEntry>(api(), key, {});
      if (entry === undefined) throw new CommandFailure(`Error! No key exists at: ${key}`);
      return { text: shown(entry, flags), json: entry };
    },
  });
}

async function listKeys(api: Api, prefix: string, separator: string): Promise<Printed> {
  const keys = await readKeys<string>(api, prefix, { keys: '', separator });
  return { text: keys.length === 0 ? undefined : keys.join('\n'), json: keys };
}

async function listEntries(api: Api, prefix: string, flags: GetFlags): Promise<Printed> {
  const entries = await readKeys<KvEntry>(api, prefix, { recurse: '' });
  const between = Buffer.from(flags.detailed === true ? '\n\n' : '\n');
  const parts = entries.flatMap((entry, i) => [
    ...(i === 0 ? [] : [between]),
    ...(flags.detailed === true ? [] : [Buffer.from(`${entry.Key}:`)]),
    shown(entry, flags),
  ]);
  return { text: entries.length === 0 ? undefined : Buffer.concat(parts), json: entries };
}

function shown(entry: KvEntry, { base64, detailed, keys }: GetFlags): Buffer {
  if (keys === true) return detailsOf(entry, 'none');
  if (detailed === true) return detailsOf(entry, base64 === true ? 'base64' : 'plain');
  return base64 === true ? Buffer.from(entry.Value ?? '') : valueOf(entry);
}
