import { createReadStream, createWriteStream, rmSync } from 'node:fs';
import { access, rename, rm } from 'node:fs/promises';
import { extname } from 'node:path';
import { pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import type { SnapshotMeta } from '../../compat/snapshot/archive-format.ts';
import { jsonOf, unexpected, type Api } from '../../compat/client/api.ts';
import { addConsulCommand, addGroup, expectOperands } from '../consul/command.ts';
import { addRefused } from '../consul/refused.ts';
import { CommandFailure, during, Misuse, warnNoEffect } from '../../compat/client/failure.ts';
import { fileProblem } from '../../compat/client/file-problem.ts';
import { boolFlag, intFlag, textFlag } from '../../compat/client/flags.ts';
import { calledAsConsul } from '../../compat/client/program-name.ts';
import type { InspectFlags } from './snapshot-inspect.ts';
import { buffer } from 'node:stream/consumers';
import { terminalText } from '../../compat/text/format.ts';
import { interruptible, wholeStep } from '../../compat/client/interrupt.ts';

/** `grapevine snapshot save|inspect|restore`, as `consul snapshot` has them. */
export function registerSnapshot(program: Command): void {
  const snapshot = addGroup(
    program,
    'snapshot',
    'Save, inspect and restore snapshots of the state',
    'A snapshot is a consistent copy of a gateway: keys, catalog, sessions. It is made and restored while the ' +
      'gateway runs. Restoring replaces the state of the datacenter; zones, the own node and its agent stay.',
  );
  addConsulCommand<{ readonly appendFilename?: string }>(snapshot, 'save', {
    summary: 'Save a snapshot to a file',
    description:
      "Saves a snapshot, checks it, and only then puts it at FILE. Without -stale it fails unless the owners in the gateway's " +
      'region confirm that it is up to date.',
    operands: 'FILE',
    asks: 'datacenter',
    flagsAnywhere: true,
    flags: [
      textFlag(
        'append-filename',
        'parts',
        'Add version, dc or version,dc to the name, before its extension.',
      ),
    ],
    run: async ({ flags, operands, api: open }) => {
      const given = fileOf(operands);
      const api = open();
      const file = await during('Error saving snapshot', withParts(api, given, flags.appendFilename ?? ''));
      const { index, grapevine } = await during('Error saving snapshot', save(api, file));
      const notes = grapevine?.notes ?? [];
      return {
        text: withNotes(`Saved and verified snapshot to index ${index}`, notes, flags),
        json: { Index: index, File: file },
      };
    },
  });
  addConsulCommand<InspectFlags>(snapshot, 'inspect', {
    summary: 'Check a snapshot and say what it is',
    description:
      'Checks the sums of a snapshot of a gateway or of Consul, and prints what it says of itself and what takes the space in ' +
      'it. Asks no gateway. The snapshot is unpacked into $TMPDIR.',
    operands: 'FILE',
    asks: 'nobody',
    flagsAnywhere: true,
    flags: [
      intFlag('kvdepth', 'levels', 'With -kvdetails: how many levels of a key make its prefix. Default: 2.'),
      boolFlag('kvdetails', 'Show the space that keys take, by prefix.'),
      textFlag('kvfilter', 'prefix', 'With -kvdetails: count only keys with this prefix.'),
    ],
    run: async ({ flags, operands }) => {
      const file = fileOf(operands);
      for (const name of ['kvdepth', 'kvfilter'] as const) {
        if (flags[name] !== undefined && flags.kvdetails !== true)
          warnNoEffect(`-${name}`, 'it needs -kvdetails');
      }
      if ((flags.kvdepth ?? 0) < 0) throw new Misuse('-kvdepth must not be negative');
      await checkExists(file);
      return (await import('./snapshot-inspect.ts')).inspect(file, flags);
    },
  });
  addRefused(
    snapshot,
    'decode',
    "it prints Consul's internal records, which a snapshot of Grapevine does not hold: use `snapshot inspect -kvdetails` " +
      'or `kv export`',
  );
  addConsulCommand<object>(snapshot, 'restore', {
    summary: 'Replace the state of the datacenter with a snapshot',
    description:
      'Verifies the snapshot, and replaces the state with it. What the snapshot does not contain is deleted. Indexes ' +
      'keep rising, so that watchers see every change.',
    operands: 'FILE',
    asks: 'datacenter',
    flagsAnywhere: true,
    after: `Example:
  $ grapevine snapshot save before.tgz && grapevine snapshot restore before.tgz`,
    run: async ({ flags, operands, api }) => {
      const file = fileOf(operands);
      await checkExists(file);
      const notes = await during(
        'Error restoring snapshot',
        interruptible(
          () => 'No restore was completed.',
          () => restore(api(), file),
        ),
      );
      return { text: withNotes('Restored snapshot', notes, flags), json: true };
    },
  });
}

/** Where a program may read standard output, the notes go to standard error. */
function withNotes(text: string, notes: readonly string[], flags: object): string {
  const lines = notes.map((note) => terminalText(`Note: ${note}`));
  if (!calledAsConsul() && !('format' in flags && flags.format === 'json'))
    return [text, ...lines].join('\n');
  for (const line of lines) console.error(line);
  return text;
}

function fileOf(operands: readonly string[]): string {
  const [file] = operands;
  if (file === undefined) throw new Misuse('Missing FILE argument');
  expectOperands(operands, 1);
  return file;
}

/** `backup.snap` becomes `backup-1.21.4-dc1.snap`: the version of the leader, and the datacenter of the agent. */
async function withParts(api: Api, file: string, list: string): Promise<string> {
  const parts = list.split(',').filter((part) => part !== '');
  for (const part of parts.filter((each) => each !== 'version' && each !== 'dc')) {
    warnNoEffect(`-append-filename=${part}`, 'only version and dc can be added');
  }
  const extension = extname(file);
  const names = [file.slice(0, file.length - extension.length)];
  if (parts.includes('version')) {
    // An unhealthy cluster is reported with status 429.
    const { status, body } = await api.ask('GET', '/v1/operator/autopilot/health');
    if (status !== 200 && status !== 429) throw unexpected(status, body);
    const { Servers } = jsonOf<{ readonly Servers: readonly { Leader: boolean; Version: string }[] }>(body);
    names.push(Servers.find(({ Leader }) => Leader)?.Version ?? '');
  }
  if (parts.includes('dc')) {
    names.push(
      (await api.json<{ readonly Config: { Datacenter: string } }>('GET', '/v1/agent/self')).Config
        .Datacenter,
    );
  }
  return names.join('-') + extension;
}

async function checkExists(file: string): Promise<void> {
  try {
    await access(file);
  } catch (error) {
    throw new CommandFailure(`Error opening snapshot file: ${fileProblem(error, file)}`);
  }
}

async function save(api: Api, file: string): Promise<SnapshotMeta> {
  const archive = await api.stream('GET', snapshotPath());
  // Beside the target, so that the rename is one step; nobody takes a part for an archive.
  const partial = `${file}.partial`;
  const discard = (): string => {
    rmSync(partial, { force: true });
    return `Nothing was saved to ${file}.`;
  };
  try {
    const meta = await interruptible(discard, async () => {
      // Flushed: what is reported as saved is on disk.
      await pipeline(archive, createWriteStream(partial, { mode: 0o600, flush: true }));
      return verify(partial);
    });
    await rename(partial, file);
    return meta;
  } catch (error) {
    throw error instanceof CommandFailure ? error : new CommandFailure((error as Error).message);
  } finally {
    await rm(partial, { force: true });
  }
}

/** Returns what was left out. */
async function restore(api: Api, file: string): Promise<readonly string[]> {
  await verify(file);
  const body = await wholeStep(async () =>
    buffer(await api.stream('PUT', snapshotPath(), { body: createReadStream(file) })),
  );
  return body.length === 0 ? [] : (jsonOf<{ readonly Notes?: readonly string[] } | null>(body)?.Notes ?? []);
}

/** Consul's archive is at `/v1/snapshot`; so it is at a gateway while a migration leaves everything to Consul. */
function snapshotPath(): string {
  return calledAsConsul() ? '/v1/snapshot' : '/v1/grapevine/snapshot';
}

async function verify(file: string): Promise<SnapshotMeta> {
  const { readArchive } = await import('../../compat/snapshot/archive-reader.ts');
  const read = await readArchive(createReadStream(file), undefined);
  if (!read.ok) throw new CommandFailure(read.error);
  return read.value.meta;
}
