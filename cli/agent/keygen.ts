import { randomBytes } from 'node:crypto';
import type { Command } from 'commander';
import { addConsulCommand } from '../consul/command.ts';

/** AES-256. */
const keyBytes = 32;

export function registerKeygen(program: Command): void {
  addConsulCommand<object>(program, 'keygen', {
    summary: 'Make a key for gossip encryption',
    description:
      'Prints 32 random bytes in base64: a key for -encrypt, the same on every gateway of a cluster.',
    asks: 'nobody',
    after: `Example:
  $ grapevine keygen > gossip.key
  $ grapevine agent -data-dir=/var/lib/grapevine -encrypt="$(cat gossip.key)"`,
    run: () => {
      const key = randomBytes(keyBytes).toString('base64');
      return Promise.resolve({ text: key, json: { Key: key } });
    },
  });
}
