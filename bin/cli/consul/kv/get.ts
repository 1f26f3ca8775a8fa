import type { Command } from 'commander';
import { CommandFailure, Misuse, during } from '../../shared/failure.ts';
import { boolFlag, textFlag } from '../../shared/flags.ts';
import { jsonOf, keyPath, type Api } from '../api.ts';
import { addConsulCommand, expectOperands, type Printed } from '../command.ts';
import { detailsOf, valueOf, withoutSlash, type KvEntry } from './entry.ts';

interface GetFlags {
  readonly base64?: boolean;
  readonly detailed?: boolean;
  readonly keys?: boolean;
  readonly recurse?: boolean;
  readonly separator: string;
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
      boolFlag('keys', 'List keys only, up to the next separator.'),
      boolFlag('recurse', 'Print all keys below the prefix.'),
      textFlag('separator', 'text', 'Where -keys cuts off.').default('/'),
    ],
    after: 'Exit codes: 0 done; 1 the key does not exist, or it could not be read.',
    run: async ({ flags, operands, api }) => {
      expectOperands(operands, 1);
      const key = withoutSlash(operands[0] ?? '');
      if (flags.keys === true) return listKeys(api(), key, flags.separator);
      if (flags.recurse === true) return listEntries(api(), key, flags);
      if (key === '') throw new Misuse('Error! Missing KEY argument');
      const [entry] = await read<KvEntry>(api(), key, {});
      if (entry === undefined) throw new CommandFailure(`Error! No key exists at: ${key}`);
      return { text: shown(entry, flags), json: entry };
    },
  });
}

async function listKeys(api: Api, prefix: string, separator: string): Promise<Printed> {
  const keys = await read<string>(api, prefix, { keys: '', separator });
  return { text: keys.length === 0 ? undefined : keys.join('\n'), json: keys };
}

async function listEntries(api: Api, prefix: string, flags: GetFlags): Promise<Printed> {
  const entries = await read<KvEntry>(api, prefix, { recurse: '' });
  const between = Buffer.from(flags.detailed === true ? '\n\n' : '\n');
  const parts = entries.flatMap((entry, i) => [
    ...(i === 0 ? [] : [between]),
    ...(flags.detailed === true ? [] : [Buffer.from(`${entry.Key}:`)]),
    shown(entry, flags),
  ]);
  return { text: entries.length === 0 ? undefined : Buffer.concat(parts), json: entries };
}

/** None where the key does not exist, or nothing below the prefix. */
async function read<T>(
  api: Api,
  key: string,
  query: Readonly<Record<string, string>>,
): Promise<readonly T[]> {
  const { status, body } = await during(
    'Error querying Consul agent',
    api.ask('GET', keyPath(key), { query }),
  );
  if (status === 404) return [];
  if (status === 200) return jsonOf<readonly T[]>(body);
  throw new CommandFailure(`Error querying Consul agent: Unexpected response code: ${status}`);
}

function shown(entry: KvEntry, { base64, detailed }: GetFlags): Buffer {
  if (detailed === true) return detailsOf(entry, base64 === true);
  return base64 === true ? Buffer.from(entry.Value ?? '') : valueOf(entry);
}
