import type { Command } from 'commander';
import { addGroup } from '../command.ts';
import { addKvDelete } from './delete.ts';
import { addKvExport } from './export.ts';
import { addKvGet } from './get.ts';
import { addKvImport } from './import.ts';
import { addKvPut } from './put.ts';

export function registerKv(program: Command): Command {
  const kv = addGroup(program, 'kv', 'Read and write keys');
  for (const add of [addKvDelete, addKvExport, addKvGet, addKvImport, addKvPut]) add(kv);
  return kv;
}
