import type { Command } from 'commander';
import { boolFlag, intFlag, uintFlag } from '../../compat/client/flags.ts';
import { addConsulCommand } from '../consul/command.ts';
import type { HistoryFlags } from './kv-history.ts';

export function addKvHistory(kv: Command): void {
  addConsulCommand<HistoryFlags>(kv, 'history', {
    summary: 'Show who changed a key, and what it was before',
    description:
      'Lists the changes of KEY that one server has recorded: time, token, host and difference. It needs grapevine.history ' +
      "in the servers' configuration, key:write, and for the authors operator:read.",
    operands: 'KEY_OR_PREFIX',
    asks: 'agent',
    flagsAnywhere: true,
    flags: [
      boolFlag('recurse', 'List the last change of each key below the prefix, deleted keys included.'),
      intFlag('limit', 'number', 'How many changes or keys to list, up to 1000. Default: 20.'),
      uintFlag('restore', 'version', 'Write the value and the flags of this version to the key.'),
      boolFlag('purge', 'Remove the history below the prefix at all servers. It needs operator:write.'),
    ],
    after: `Examples:
  $ grapevine kv history app/config
  $ grapevine kv history -recurse app/

Exit codes: 0 done; 1 refused, the history is off, or a purge has missed a server.`,
    run: async (call) => (await import('./kv-history.ts')).kvHistory(call),
  });
}
