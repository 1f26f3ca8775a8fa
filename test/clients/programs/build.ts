import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, test } from '@jest/globals';
import { projectRoot, runCommand } from '../../support/agent-process.ts';

export const programs = join(projectRoot(), 'test/clients/programs');

/** With empty caches a build downloads and compiles for minutes. */
export const buildMsMax = 900_000;

/**
 * `describe` for a program that `tool` builds, with a directory to build it in. Without the tool the tests are left out; with
 * GRAPEVINE_REQUIRE_CONSUL=1 they fail instead.
 */
export function describeBuiltBy(
  tool: 'go' | 'mvn',
  title: string,
  define: (directory: string) => void,
): void {
  describe(`${title}, built by ${tool}`, () => {
    if (spawnSync(tool, ['-h']).error !== undefined && process.env['GRAPEVINE_REQUIRE_CONSUL'] !== '1') {
      test.todo(`needs ${tool}`);
      return;
    }
    const directory = mkdtempSync(join(tmpdir(), 'grapevine-client-'));
    define(directory);
    afterAll(() => rmSync(directory, { recursive: true, force: true }));
  });
}

export async function build(cwd: string, tool: string, ...args: readonly string[]): Promise<void> {
  const { code, stdout, stderr } = await runCommand(tool, args, { cwd });
  if (code !== 0) throw new Error(`${tool} ${args.join(' ')} ended with ${code}:\n${stdout}${stderr}`);
}
