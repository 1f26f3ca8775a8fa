import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { sourceStack } from '../../daemon/gateway/source-stack.ts';
import { projectRoot, runCommand } from '../support/agent-process.ts';

test('a defect in the built program is told by its position in the sources', async () => {
  const frame = await mkdtemp(join(tmpdir(), 'stack-'));
  try {
    await writeFile(
      join(frame, 'fault.ts'),
      '\n\nexport function fault(): never {\n  throw new Error("x");\n}\n',
    );
    const flags = ['--platform=node', '--format=cjs', '--sourcemap=hidden', '--dir=out'];
    const built = await runCommand(
      join(projectRoot(), 'node_modules/.bin/rolldown'),
      ['fault.ts', ...flags],
      {
        cwd: frame,
      },
    );
    expect(built.code).toBe(0);
    const { fault } = (await import(join(frame, 'out/fault.js'))) as { fault: () => never };
    let stack = '';
    try {
      fault();
    } catch (error) {
      stack = sourceStack(error);
    }
    expect(stack).toMatch(/^Error: x\n\s+at fault \((.*\/)?fault\.ts:4:9\)\n/);
    expect(stack).toContain('source-stack.test.ts');
  } finally {
    await rm(frame, { recursive: true });
  }
});
