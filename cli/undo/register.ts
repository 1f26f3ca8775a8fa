import type { Command } from 'commander';
import { addConsulCommand } from '../consul/command.ts';
import { boolFlag, textFlag } from '../../compat/client/flags.ts';
import type { UndoFlags } from './undo.ts';

export function addKvUndo(kv: Command): void {
  addConsulCommand<UndoFlags>(kv, 'undo', {
    summary: 'Put the keys below a prefix back as a snapshot has them',
    description:
      'Compares the keys below PREFIX with a snapshot of Grapevine or of Consul, shows the difference, asks, and ' +
      'writes it by compare-and-set. Locks, and keys that are written meanwhile, are left alone and named. It is not ' +
      'atomic: a second run continues the work.',
    operands: 'PREFIX',
    asks: 'datacenter',
    flagsAnywhere: true,
    flags: [
      textFlag('from', 'file', 'The snapshot. It is unpacked into $TMPDIR.'),
      boolFlag('delete', 'Also delete the keys that the snapshot lacks.'),
      boolFlag('diff', 'Also show the values.'),
      boolFlag('dry-run', 'Only show what would change.'),
      boolFlag('yes', 'Do not ask.'),
    ],
    after: `Example:
  $ grapevine kv undo app/ -from backup.tgz

Exit codes: 0 done; 1 not confirmed, or a key could not be written.`,
    run: async (call) => (await import('./undo.ts')).undo(call),
  });
}
