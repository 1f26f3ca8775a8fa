import { expectOperands, type Call, type Printed } from '../consul/command.ts';
import { withoutSlash } from '../consul/kv/entry.ts';
import type { ApiFlags } from '../../compat/client/api.ts';
import { CommandFailure, during, Misuse } from '../../compat/client/failure.ts';
import { count, printable } from '../../compat/text/table.ts';
import { terminalText } from '../../compat/text/format.ts';
import type { KeyValue } from '../fleet/snapshot-records.ts';
import { readLine } from '../read-line.ts';
import { archivedKeys, type ArchivedKeys } from './archived-keys.ts';
import { plan, verbOf, type Change } from './plan.ts';
import { followedPrefixes, presentKeys, writeChanges } from './requests.ts';
import { interruptible } from '../../compat/client/interrupt.ts';

export interface UndoFlags extends ApiFlags {
  readonly from?: string;
  readonly delete?: boolean;
  readonly diff?: boolean;
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

export async function undo({ flags, operands, api: open, say }: Call<UndoFlags>): Promise<Printed> {
  if (operands[0] === undefined) throw new Misuse('Missing PREFIX argument');
  expectOperands(operands, 1);
  if (flags.from === undefined) throw new Misuse('Missing -from: name the archive');
  if (flags.stale === true) throw new Misuse('-stale cannot be used: the present keys are read consistently');
  const prefix = withoutSlash(operands[0]);
  const api = open();
  const archive = await archivedKeys(flags.from, prefix);
  const followed = flags.datacenter === undefined ? await followedPrefixes(api) : [];
  const present = await during('Error reading the present keys', presentKeys(api, prefix));
  const { changes, spared } = plan(archive.keys, present, { deletes: flags.delete === true, followed });

  for (const change of changes) say(changeText(change, flags.diff === true));
  for (const { key, why } of spared) say(`left alone ${printable(key)} (${why})`);
  const keysTo = (verb: string): readonly string[] =>
    changes.flatMap((change) => (verbOf(change) === verb ? change.key : []));
  const [Recreate, Change, Delete] = [keysTo('recreate'), keysTo('change'), keysTo('delete')];
  const summary = `recreate ${Recreate.length}, change ${Change.length}, delete ${Delete.length}; left alone: ${spared.length}`;
  say(`${originText(archive)}: ${summary}`);
  for (const warning of warningsOf(archive, prefix)) console.error(terminalText(`Warning: ${warning}.`));
  const json = { Recreate, Change, Delete, Spared: spared.map(({ key, why }) => ({ Key: key, Why: why })) };
  if (flags.dryRun === true || changes.length === 0)
    return { text: 'Nothing was changed.', json: { ...json, Applied: false } };
  if (flags.yes !== true) {
    process.stderr.write(`Apply ${count(changes.length, 'change')}? [y/N] `);
    if (!/^y(es)?$/i.test(await readLine()))
      throw new CommandFailure('Nothing was changed: answer yes, or give -yes.');
  }

  let made = 0;
  const where = (): string => `Made ${made} of ${count(changes.length, 'change')}. A second run continues.`;
  await during(
    'The undo is incomplete, and a second run continues it',
    interruptible(where, () =>
      writeChanges(api, changes, ({ key }, problem) => {
        if (problem === undefined) made += 1;
        else console.error(terminalText(`left alone ${printable(key)} (${problem})`));
      }),
    ),
  );
  const text = `Made ${made} of ${count(changes.length, 'change')}.`;
  if (made < changes.length) throw new CommandFailure(text);
  return { text, json: { ...json, Applied: true } };
}

function changeText(change: Change, showsValues: boolean): string {
  const line = (sign: string, entry: KeyValue | undefined): string =>
    entry && showsValues
      ? `\n  ${sign} ${JSON.stringify(Buffer.from(entry.value).toString())}${entry.flags ? ` flags=${entry.flags}` : ''}`
      : '';
  return `${verbOf(change).padEnd(10)} ${printable(change.key)}${line('-', change.now)}${line('+', change.wanted)}`;
}

function originText({ meta: { id, grapevine } }: ArchivedKeys): string {
  const savedAt = new Date(Number(id.split('-')[2])).toJSON() as string | null;
  return `From ${grapevine ? `datacenter ${grapevine.datacenter}` : 'Consul'} at ${savedAt ?? 'an unknown time'}`;
}

function warningsOf({ meta, keys, vaults }: ArchivedKeys, prefix: string): readonly string[] {
  return [
    ...(meta.grapevine?.notes ?? []),
    ...(keys.size === 0 ? [`the archive has no key below ${JSON.stringify(prefix)}`] : []),
    ...vaults.map(
      (path) =>
        `${JSON.stringify(path)} is Vault's storage. Undoing a part of it can corrupt Vault, and revoked tokens can return: ` +
        'stop Vault, and undo all of it with -delete',
    ),
  ];
}
