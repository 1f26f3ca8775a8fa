import { createReadStream } from 'node:fs';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { metaName, parseMeta, stateName, type SnapshotMeta } from '../../compat/snapshot/archive-format.ts';
import { readArchive, type ReadArchive } from '../../compat/snapshot/archive-reader.ts';
import type { Printed } from '../consul/command.ts';
import { tabbed } from '../consul/tabbed.ts';
import { CommandFailure } from '../../compat/client/failure.ts';
import { fileProblem } from '../../compat/client/file-problem.ts';
import { calledAsConsul } from '../../compat/client/program-name.ts';
import { printable } from '../../compat/text/table.ts';
import { recordsOfConsul, recordsOfGateway, type StateRecord } from './snapshot-records.ts';

export interface InspectFlags {
  readonly kvdepth?: number;
  readonly kvdetails?: boolean;
  readonly kvfilter?: string;
}

interface Stat {
  readonly Name: string;
  Sum: number;
  Count: number;
}

/** What an archive of a gateway or of Consul says of itself, and what takes the space in it. */
export function inspect(file: string, flags: InspectFlags): Promise<Printed> {
  return withUnpacked(file, async ({ meta, stateFile }) => {
    const records = meta.grapevine === undefined ? recordsOfConsul(stateFile) : recordsOfGateway(stateFile);
    const { types, keys } = await tally(records, flags);
    const Meta = { ID: meta.id, Size: meta.size, Index: meta.index, Term: meta.term, Version: meta.version };
    const json = {
      Meta,
      Stats: types,
      StatsKV: keys.length === 0 ? null : keys,
      TotalSize: total(types),
      TotalSizeKV: total(keys),
    };
    const tables = [statsTable('Type', types), ...(keys.length === 0 ? [] : [statsTable('Key Name', keys)])];
    const notes = (meta.grapevine?.notes ?? []).map((note) => `Note: ${note}`);
    if (notes.length > 0) tables.push(notes.join('\n'));
    if (calledAsConsul()) {
      const head = tabbed(Object.entries(Meta).map(([name, value]) => [` ${name}`, value]));
      return { text: [head, ...tables].join('\n\n'), json };
    }
    const head = Object.entries({ ...Meta, ...origin(meta) }).map(
      ([name, value]) => `${name.padEnd(12)} ${value}`,
    );
    return { text: [head.join('\n'), ...tables].join('\n\n'), json: { ...meta, ...json } };
  });
}

/** Unpacks an archive into a temporary directory, for as long as `work` takes. */
export async function withUnpacked<T>(file: string, work: (archive: ReadArchive) => Promise<T>): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-inspect-'));
  try {
    return await work(await unpack(file, directory));
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

/** `file` is an archive, or the state.bin of a snapshot in the data directory of a Consul server. */
async function unpack(file: string, directory: string): Promise<ReadArchive> {
  if (basename(file).toLowerCase() !== stateName) {
    const read = await readArchive(createReadStream(file), directory);
    if (read.ok) return read.value;
    throw new CommandFailure(`Error reading snapshot: ${read.error}`);
  }
  const metaFile = join(dirname(file), metaName);
  const text = await readFile(metaFile, 'utf8').catch((error: unknown) => {
    throw new CommandFailure(
      `Error reading ${metaName} from internal snapshot dir: ${fileProblem(error, metaFile)}`,
    );
  });
  const meta = parseMeta(text);
  if (!meta.ok) throw new CommandFailure(`Error reading snapshot: ${meta.error}`);
  // Opening a database may change it.
  if (meta.value.grapevine !== undefined)
    throw new CommandFailure(`${file} is part of a gateway's archive: inspect the archive itself`);
  return { meta: meta.value, stateFile: file };
}

async function tally(
  records: AsyncIterable<StateRecord>,
  { kvdepth = 2, kvdetails, kvfilter = '' }: InspectFlags,
): Promise<Readonly<Record<'types' | 'keys', readonly Stat[]>>> {
  const [types, keys] = [new Map<string, Stat>(), new Map<string, Stat>()];
  for await (const { type, bytes, key } of records) {
    add(types, type, bytes);
    if (kvdetails === true && key?.startsWith(kvfilter) === true)
      add(keys, key.split('/').slice(0, kvdepth).join('/'), bytes);
  }
  return { types: largestFirst(types), keys: largestFirst(keys) };
}

function add(stats: Map<string, Stat>, Name: string, bytes: number): void {
  const stat = stats.get(Name) ?? { Name, Sum: 0, Count: 0 };
  stat.Sum += bytes;
  stat.Count += 1;
  stats.set(Name, stat);
}

function largestFirst(stats: ReadonlyMap<string, Stat>): readonly Stat[] {
  return [...stats.values()].toSorted((a, b) => b.Sum - a.Sum || (a.Name < b.Name ? -1 : 1));
}

function total(stats: readonly Stat[]): number {
  return stats.reduce((sum, { Sum }) => sum + Sum, 0);
}

function statsTable(title: string, stats: readonly Stat[]): string {
  const rule = [' ----', '----', '----'];
  const rows = stats.map(({ Name, Count, Sum }) => [` ${printable(Name)}`, Count, size(Sum)]);
  return tabbed([[` ${title}`, 'Count', 'Size'], rule, ...rows, rule, [' Total', '', size(total(stats))]]);
}

/** `512B`, `1.5KB`. */
function size(bytes: number): string {
  if (bytes === 0) return '0';
  const power = Math.min(4, Math.floor(Math.log2(bytes) / 10));
  const tenths = (bytes / 1024 ** power) * 10;
  // Go rounds a half to the even digit.
  const rounded = tenths % 2 === 0.5 ? Math.floor(tenths) : Math.round(tenths);
  return `${rounded / 10}${['B', 'KB', 'MB', 'GB', 'TB'][power]}`;
}

function origin({ grapevine }: SnapshotMeta): Readonly<Record<string, string>> {
  if (grapevine === undefined)
    return { 'Made by': 'Consul: copy a running Consul with grapevine migrate instead' };
  return {
    Datacenter: grapevine.datacenter,
    Node: `${grapevine.node} (${grapevine.nodeId})`,
    'Made by': `Grapevine ${grapevine.version} (data version ${grapevine.schemaVersion})`,
  };
}
