import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { projectRoot, runCommand } from '../support/agent-process.ts';
import { describeNeeding } from '../support/tools.ts';

const cwd = mkdtempSync(join(tmpdir(), 'grapevine-test-clone-'));
afterAll(() => rmSync(cwd, { recursive: true }));

describeNeeding(['git'], 'a checkout with the settings of Git for Windows', () => {
  const git = (...args: string[]): string =>
    execFileSync('git', args, { cwd: projectRoot(), encoding: 'utf8' });

  test('has the same bytes in every file as one on Linux', () => {
    for (const autocrlf of ['true', 'false'])
      git('-c', `core.autocrlf=${autocrlf}`, 'checkout-index', '--all', `--prefix=${join(cwd, autocrlf)}/`);
    const files = git('ls-files', '-z').split('\0').filter(Boolean);
    const differs = (file: string): boolean =>
      !readFileSync(join(cwd, 'true', file)).equals(readFileSync(join(cwd, 'false', file)));
    expect(files).toContain('bin/consul-unit.sh');
    expect(files.filter(differs)).toEqual([]);
  });
});

describeNeeding(['Linux'], 'wait-for, which the README and the tutorial use,', () => {
  const waitFor = join(projectRoot(), 'scripts/path/wait-for');

  test('repeats a command until its standard output matches', async () => {
    const command = 'echo not ready >&2; test -e started && echo ready; touch started';
    expect(await runCommand(waitFor, ['ready', 'sh', '-c', command], { cwd })).toEqual({
      code: 0,
      stdout: 'ready\n',
      stderr: '',
    });
  });

  test("gives up after two minutes, with the command's error and the end of the logs", async () => {
    const command = 'echo port in use >gateway.log; echo refused >&2';
    // Bash counts its seconds on from this value.
    expect(
      await runCommand(waitFor, ['ready', 'sh', '-c', command], { cwd, env: { SECONDS: '120' } }),
    ).toEqual({
      code: 1,
      stdout: '',
      stderr: expect.stringMatching(/^refused$.*gateway\.log.*^port in use$/ms),
    });
  });
});
