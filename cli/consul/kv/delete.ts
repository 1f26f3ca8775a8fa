import type { Command } from 'commander';
import { CommandFailure, Misuse, during } from '../../../compat/client/failure.ts';
import { boolFlag, uintFlag } from '../../../compat/client/flags.ts';
import { keyPath } from '../../../compat/client/api.ts';
import { addConsulCommand, expectOperands } from '../command.ts';
import { withoutSlash } from './entry.ts';

interface DeleteFlags {
  readonly cas?: boolean;
  readonly modifyIndex?: bigint;
  readonly recurse?: boolean;
}

export function addKvDelete(parent: Command): void {
  addConsulCommand<DeleteFlags>(parent, 'delete', {
    summary: 'Delete a key, or all below a prefix',
    description:
      'Deletes a key. With -recurse it deletes all keys that begin with the prefix; without one, all keys.',
    operands: 'KEY_OR_PREFIX',
    asks: 'datacenter',
    flags: [
      boolFlag('cas', 'Delete only if the key still has -modify-index.'),
      uintFlag('modify-index', 'index', 'For -cas.'),
      boolFlag('recurse', 'Delete all keys that begin with the prefix.'),
    ],
    after: 'Exit codes: 0 the key is gone; 1 it was not deleted.',
    run: async ({ flags, operands, api }) => {
      expectOperands(operands, 1);
      const key = withoutSlash(operands[0] ?? '');
      const index = flags.modifyIndex ?? 0n;
      if (key === '' && flags.recurse !== true) throw new Misuse('Error! Missing KEY argument');
      if (flags.cas === true && index === 0n)
        throw new Misuse('Cannot delete a key that does not exist. Provide a -modify-index greater than 0.');
      if (flags.cas !== true && index !== 0n) throw new Misuse('Cannot specify -modify-index without -cas!');
      if (flags.cas === true && flags.recurse === true)
        throw new Misuse('Cannot specify both -cas and -recurse!');
      const [query, what, done] =
        flags.recurse === true
          ? [{ recurse: '' }, `prefix ${key}`, `Success! Deleted keys with prefix: ${key}`]
          : [flags.cas === true ? { cas: String(index) } : {}, `key ${key}`, `Success! Deleted key: ${key}`];
      const body = await during(
        flags.cas === true || flags.recurse === true
          ? `Error! Did not delete ${what}`
          : `Error deleting ${what}`,
        api().done('DELETE', keyPath(key), { query }),
      );
      if (body.toString().trim() !== 'true')
        throw new CommandFailure(`Error! Did not delete ${what}: CAS failed`);
      return { text: done, json: true };
    },
  });
}
