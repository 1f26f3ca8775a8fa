import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { sourceStack } from '../../daemon/gateway/source-stack.ts';
import { projectRoot, runCommand } from '../support/agent-process.ts';

test('a defect in the built program is told by its place in the sources', async () => {
  const place = await mkdtemp(join(tmpdir(), 'stack-'));
  try {
    await writeFile(
      join(place, 'fault.ts'),
      '\n\nexport function fault(): never {\n  throw new Error("x");\n}\n',
    );
    const flags = ['--platform=node', '--format=cjs', '--sourcemap=hidden', '--dir=out'];
    const built = await runCommand(
      join(projectRoot(), 'node_modules/.bin/rolldown'),
      ['fault.ts', ...flags],
      {
        cwd: place,
      },
    );
    expect(built.code).toBe(0);
    const { fault } = (await import(join(place, 'out/fault.js'))) as { fault: () => never };
    let stack = '';
    try {
      fault();
    } catch (error) {
      stack = sourceStack(error);
    }
    expect(stack).toMatch(/^Error: x\n\s+at fault \((.*\/)?fault\.ts:4:9\)\n/);
    expect(stack).toContain('source-stack.test.ts');
  } finally {
    await rm(place, { recursive: true });
  }
});
