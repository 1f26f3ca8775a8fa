import type { Command } from '../../../src/state/command.ts';
import { checkValue } from '../../../src/state/catalog/catalog.ts';
import { rowOfOp } from '../../../src/state/kv/txn.ts';
import type { ReadView } from '../../../src/state/store.ts';
import type { Consul } from '../consul.ts';
import { readSourceNode } from './read-node.ts';

/**
 * Turns the versions of copied entries, one for each operation of a transaction, into the indexes that Consul's compare-and-set takes.
 * They differ for a check of type `session` (../rules/check-stamp.ts). If Consul's check is newer than the version, or cannot be read, the
 * version stays, and the operation fails at Consul.
 */
export async function modifyIndexesOf(
  {
    gateway,
    consul,
  }: { readonly gateway: { readonly view: ReadView }; readonly consul?: Consul | undefined },
  command: Command,
  stamps: readonly number[],
): Promise<readonly number[]> {
  if (command.kind !== 'txn' || consul === undefined) return stamps;
  const indexes = [...stamps];
  for (const [at, op] of command.ops.entries()) {
    const stamp = stamps[at] ?? 0;
    const row = op.kind === 'check' && stamp > 0 ? rowOfOp(gateway.view, op) : undefined;
    const check = row?.value ? checkValue(row) : undefined;
    if (check?.type !== 'session') continue;
    const only = { services: [], checks: [check.checkId] };
    const found = await readSourceNode(consul.forClient, check.node, { provesAbsence: false, only });
    indexes[at] = Math.min(stamp, found?.checks.get(check.checkId)?.modifyIndex ?? stamp);
  }
  return indexes;
}
