import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { projectRoot, runCommand } from '../support/agent-process.ts';

/** Runs a program that gets SIGUSR1 before it refuses the debugger; tells whether one is open afterwards. */
async function debuggerAfterSignal(...flags: readonly string[]): Promise<string> {
  const program = `
    const { refuseDebugger } = await import(${JSON.stringify(join(projectRoot(), 'bin/no-debugger.ts'))});
    const inspector = await import('node:inspector');
    process.kill(process.pid, 'SIGUSR1');
    while (inspector.url() === undefined) await new Promise((resolve) => setTimeout(resolve, 5));
    refuseDebugger();
    process.kill(process.pid, 'SIGUSR1');
    await new Promise((resolve) => setTimeout(resolve, 100));
    for (let n = 0; n < 20 && inspector.url() !== undefined; n++) await new Promise((resolve) => setTimeout(resolve, 50));
    console.log(inspector.url() === undefined ? 'closed' : 'open');`;
  const args = [
    ...flags,
    '--experimental-strip-types',
    '--inspect-port=0',
    '--input-type=module',
    '--eval',
    program,
  ];
  return (await runCommand(process.execPath, args)).stdout.trim();
}

test('a debugger that a signal opened while Node started is closed, one that was asked for stays', async () => {
  expect(await debuggerAfterSignal()).toBe('closed');
  expect(await debuggerAfterSignal('--inspect=0')).toBe('open');
});
