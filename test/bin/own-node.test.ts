import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { projectRoot, runCommand } from '../support/agent-process.ts';

test('the Node that the package has brought gets the descriptors that an argument or a variable names', async () => {
  const place = mkdtempSync(join(tmpdir(), 'grapevine-own-node-'));
  const program = join(place, 'program.mjs');
  writeFileSync(
    program,
    `import { readFileSync } from 'node:fs';
    import { runWithOwnNode } from ${JSON.stringify(join(projectRoot(), 'bin/own-node.ts'))};
    if (process.env.AGAIN) for (const file of [process.argv[2], process.env.FILE]) process.stdout.write(readFileSync(file));
    else {
      process.env.AGAIN = '1';
      await runWithOwnNode();
    }`,
  );
  const line = 'FILE=/dev/fd/12 "$0" --experimental-strip-types "$1" /dev/fd/11 11< <(echo a) 12< <(echo b)';
  const ran = await runCommand('bash', ['-c', line, process.execPath, program]);
  rmSync(place, { recursive: true });
  expect(ran).toMatchObject({ code: 0, stdout: 'a\nb\n' });
});
