import type { Command } from 'commander';
import { decodeGoBase64 } from '../../../../compat/wire/go-base64.ts';
import { GoFields, parseJson } from '../../../../compat/wire/go-json.ts';
import { CommandFailure, Misuse, during } from '../../shared/failure.ts';
import { textFlag } from '../../shared/flags.ts';
import { keyPath } from '../api.ts';
import { addConsulCommand } from '../command.ts';
import { readDataSource } from '../data-source.ts';

export function addKvImport(parent: Command): void {
  addConsulCommand<{ readonly prefix?: string }>(parent, 'import', {
    summary: 'Write what `kv export` printed',
    description:
      'Writes keys from JSON as `kv export` prints it. DATA is the JSON itself, @file, or - for stdin.',
    operands: 'DATA',
    asks: 'datacenter',
    flags: [textFlag('prefix', 'prefix', 'Put this before every key.')],
    after: 'Exit codes: 0 all were written; 1 one was not: those that were printed before it are written.',
    run: async ({ flags, operands, api: open, say }) => {
      if (operands.length === 0) throw new Misuse('Error! Missing DATA argument');
      if (operands.length > 1) {
        throw new Misuse(`Error! Too many arguments (expected 1, got ${operands.length})`);
      }
      const api = open();
      const written: string[] = [];
      for (const entry of entriesIn(readDataSource(operands[0] ?? '', 'Error! ').toString())) {
        const key = `${flags.prefix ?? ''}${entry.string('key')}`;
        const value = decodeGoBase64(entry.string('value'));
        if (!value.ok)
          throw new CommandFailure(`Error base 64 decoding value for key ${key}: ${value.error}`);
        const query = { flags: String(entry.uint64('flags')) };
        await during(
          `Error! Failed writing data for key ${key}`,
          api.done('PUT', keyPath(key), { query, body: Buffer.from(value.value) }),
        );
        written.push(key);
        say(`Imported: ${key}`);
      }
      return { json: written };
    },
  });
}

function entriesIn(text: string): readonly GoFields[] {
  const parsed = parseJson(text);
  if (!parsed.ok) throw new Misuse(`Cannot unmarshal data: ${parsed.error}`);
  if (!Array.isArray(parsed.value)) {
    throw new Misuse('Cannot unmarshal data: it must be a list, as `kv export` prints it');
  }
  const entries = parsed.value.map((each) => new GoFields(each, 'Entry'));
  for (const entry of entries) {
    entry.string('key');
    entry.string('value');
    entry.uint64('flags');
    if (entry.problem !== undefined) throw new Misuse(`Cannot unmarshal data: ${entry.problem}`);
  }
  return entries;
}
