import { createReadStream, createWriteStream } from 'node:fs';
import { access, rename, rm } from 'node:fs/promises';
import { pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import type { SnapshotMeta } from '../../../compat/snapshot/archive-format.ts';
import type { Api } from '../consul/api.ts';
import { addConsulCommand, addGroup, expectOperands } from '../consul/command.ts';
import { CommandFailure, during, Misuse } from '../shared/failure.ts';
import { fileProblem } from '../shared/file-problem.ts';
import { calledAsConsul } from '../shared/program-name.ts';

/** `grapevine snapshot save|inspect|restore`, as `consul snapshot` has them. */
export function registerSnapshot(program: Command): void {
  const snapshot = addGroup(
    program,
    'snapshot',
    'Save, inspect and restore archives of the state',
    'An archive is a consistent copy of a gateway: keys, catalog, sessions. It is made and restored while the ' +
      'gateway runs. Restoring replaces the state of the datacenter; zones, the own node and its agent stay.',
  );
  addConsulCommand<object>(snapshot, 'save', {
    summary: 'Save an archive to a file',
    description: 'Saves an archive, checks it, and only then puts it at FILE.',
    operands: 'FILE',
    asks: 'datacenter',
    flagsAnywhere: true,
    run: async ({ operands, api }) => {
      const { index } = await during('Error saving snapshot', save(api(), fileOf(operands)));
      return { text: `Saved and verified snapshot to index ${index}`, json: { Index: index } };
    },
  });
  addConsulCommand<object>(snapshot, 'inspect', {
    summary: 'Check an archive and say what it is',
    description: 'Checks the sums of an archive and prints what it says of itself. Asks no gateway.',
    operands: 'FILE',
    asks: 'nobody',
    flagsAnywhere: true,
    run: async ({ operands }) => {
      const file = fileOf(operands);
      await checkExists(file);
      const meta = await during('Error verifying snapshot', verify(file));
      return { text: describe(meta), json: meta };
    },
  });
  addConsulCommand<object>(snapshot, 'restore', {
    summary: 'Replace the state of the datacenter by that of an archive',
    description:
      'Checks the archive, then has the gateway check it completely and replace its state by it, all at once. ' +
      'What the archive does not hold is deleted. Indexes go on rising, so that watchers see every change.',
    operands: 'FILE',
    asks: 'datacenter',
    flagsAnywhere: true,
    after: `Example:
  $ grapevine snapshot save before.tgz && grapevine snapshot restore before.tgz`,
    run: async ({ operands, api }) => {
      const file = fileOf(operands);
      await checkExists(file);
      await during('Error restoring snapshot', restore(api(), file));
      return { text: 'Restored snapshot', json: true };
    },
  });
}

function fileOf(operands: readonly string[]): string {
  const [file] = operands;
  if (file === undefined) throw new Misuse('Missing FILE argument');
  expectOperands(operands, 1);
  return file;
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
  try {
    // Flushed: what is reported as saved is on disk.
    await pipeline(archive, createWriteStream(partial, { mode: 0o600, flush: true }));
    const meta = await verify(partial);
    await rename(partial, file);
    return meta;
  } catch (error) {
    throw error instanceof CommandFailure ? error : new CommandFailure((error as Error).message);
  } finally {
    await rm(partial, { force: true });
  }
}

async function restore(api: Api, file: string): Promise<void> {
  await verify(file);
  (await api.stream('PUT', snapshotPath(), { body: createReadStream(file) })).resume();
}

/** Consul's archive is at `/v1/snapshot`; so it is at a gateway while a migration leaves everything to Consul. */
function snapshotPath(): string {
  return calledAsConsul() ? '/v1/snapshot' : '/v1/grapevine/snapshot';
}

async function verify(file: string): Promise<SnapshotMeta> {
  const { readArchive } = await import('../../../compat/snapshot/archive-reader.ts');
  const read = await readArchive(createReadStream(file), undefined);
  if (!read.ok) throw new CommandFailure(read.error);
  return read.value.meta;
}

/** As `consul snapshot inspect`, and what Grapevine adds. */
function describe({ id, size, index, term, version, grapevine }: SnapshotMeta): string {
  const rows: [string, string][] = [
    ['ID', id],
    ['Size', String(size)],
    ['Index', String(index)],
    ['Term', String(term)],
    ['Version', String(version)],
  ];
  // Consul's program ends with an empty line.
  if (calledAsConsul()) return `${rows.map(([name, value]) => `${name.padEnd(12)} ${value}`).join('\n')}\n`;
  if (grapevine === undefined) {
    rows.push(['Made by', 'Consul: copy a running Consul with grapevine migrate instead']);
  } else {
    rows.push(
      ['Datacenter', grapevine.datacenter],
      ['Node', `${grapevine.node} (${grapevine.nodeId})`],
      ['Made by', `Grapevine ${grapevine.version} (data version ${grapevine.schemaVersion})`],
    );
  }
  return rows.map(([name, value]) => `${name.padEnd(12)} ${value}`).join('\n');
}
