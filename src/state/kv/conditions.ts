import type { Command } from '../command.ts';

/** The conditions that a command puts on the indexes of keys. */
export function conditionsOf(command: Command): readonly { readonly key: string; readonly index: bigint }[] {
  if (command.kind === 'kv-put')
    return command.mode.kind === 'cas' ? [{ key: command.key, index: command.mode.index }] : [];
  if (command.kind === 'kv-delete')
    return command.cas === undefined ? [] : [{ key: command.key, index: command.cas }];
  return command.kind === 'txn' ? command.ops.filter((op) => op.kind === 'kv') : [];
}
