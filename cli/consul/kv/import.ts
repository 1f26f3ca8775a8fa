import { posix } from 'node:path';
import type { Command } from 'commander';
import { decodeGoBase64 } from '../../../compat/wire/go-base64.ts';
import { GoFields, parseJson } from '../../../compat/wire/go-json.ts';
import { CommandFailure, Misuse, during } from '../../../compat/client/failure.ts';
import { textFlag } from '../../../compat/client/flags.ts';
import { addConsulCommand } from '../command.ts';
import { readDataSource } from '../data-source.ts';
import { writeKey } from './entry.ts';
import { interruptible } from '../../../compat/client/interrupt.ts';

export function addKvImport(parent: Command): void {
  addConsulCommand<{ readonly prefix?: string }>(parent, 'import', {
    summary: 'Write what `kv export` printed',
    description:
      'Writes keys from JSON as `kv export` prints it. DATA is the JSON itself, @file, or - for stdin.',
    operands: 'DATA',
    asks: 'datacenter',
    flags: [textFlag('prefix', 'prefix', 'Put the keys into this folder.')],
    after: 'Exit codes: 0 all were written; 1 one was not: those that were printed before it are written.',
    run: async ({ flags, operands, api: open, say }) => {
      if (operands.length === 0) throw new Misuse('Error! Missing DATA argument');
      if (operands.length > 1) {
        throw new Misuse(`Error! Too many arguments (expected 1, got ${operands.length})`);
      }
      if (operands[0] === '') throw new Misuse('Error! Empty DATA argument');
      const api = open();
      const written: string[] = [];
      const entries = entriesIn(readDataSource(operands[0] ?? '', 'Error! ').toString());
      const write = async (entry: GoFields): Promise<void> => {
        const key = keyBelow(flags.prefix ?? '', entry.string('key'));
        const value = decodeGoBase64(entry.string('value'));
        if (!value.ok)
          throw new CommandFailure(
            `Error base 64 decoding value for key ${entry.string('key')}: ${value.error}`,
          );
        const query = { flags: String(entry.uint64('flags')) };
        const namespace = entry.string('namespace');
        const isWritten = await during(
          `Error! Failed writing data for key ${key}`,
          writeKey(
            api,
            key,
            namespace === '' ? query : { ...query, ns: namespace },
            Buffer.from(value.value),
          ),
        );
        if (!isWritten) throw new CommandFailure(`Error! Did not write to ${key}`);
        written.push(key);
        say(`Imported: ${key}`);
      };
      await interruptible(
        () => `Imported the first ${written.length} of ${entries.length} keys.`,
        async () => {
          for (const entry of entries) await write(entry);
        },
      );
      return { json: written };
    },
  });
}

/** Joined as paths are, as in Consul: one slash between the parts, and no `.` or `..`. A folder keeps its trailing slash. */
function keyBelow(prefix: string, key: string): string {
  if (prefix === '' && key === '') return '';
  return posix.join(prefix, key).replace(/\/$/, '') + (key.endsWith('/') ? '/' : '');
}

function entriesIn(text: string): readonly GoFields[] {
  const parsed = parseJson(text);
  if (!parsed.ok) throw new Misuse(`Cannot unmarshal data: ${parsed.error}`);
  if (parsed.value === null) return [];
  if (!Array.isArray(parsed.value)) {
    throw new Misuse('Cannot unmarshal data: it must be a list, as `kv export` prints it');
  }
  const entries = parsed.value.map((each) => new GoFields(each, 'Entry'));
  for (const entry of entries) {
    entry.string('key');
    entry.string('value');
    entry.string('namespace');
    entry.uint64('flags');
    if (entry.problem !== undefined) throw new Misuse(`Cannot unmarshal data: ${entry.problem}`);
  }
  return entries;
}
