import type { Command } from 'commander';
import { registerKv } from './consul/kv/register.ts';
import { addKvHistory } from './incident/register.ts';
import { addKvUndo } from './undo/register.ts';

/** Consul's `kv` commands, and Grapevine's own. */
export function registerAllKv(program: Command): void {
  const kv = registerKv(program);
  addKvHistory(kv);
  addKvUndo(kv);
}
