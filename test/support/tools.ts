import { spawnSync } from 'node:child_process';
import type { describe as jestDescribe, test as jestTest } from '@jest/globals';

/** `describe` for tests that need a program of the machine. Where it is missing they are left out, with the reason in the title. */
export function describeWithTool(tool: string, title: string, fn: () => void): void {
  describeIf(spawnSync(tool, ['--version']).error === undefined, tool, title, fn);
}

/** As `describeWithTool`, for tests that need root. */
export function describeAsRoot(title: string, fn: () => void): void {
  describeIf(process.getuid?.() === 0, 'root', title, fn);
}

/**
 * `describe` for tests that need `Linux`, `namespaces` that this user may make, an engine in `DOCKER_HOST`, or programs by their
 * names. `systemd-analyze 250` means that version or a later one. Where one is missing they are left out, with the reason in the
 * title. With GRAPEVINE_REQUIRE_CONSUL=1, as in CI, that is an error.
 */
export function describeNeeding(needs: readonly string[], title: string, fn: () => void): void {
  const missing = needs.filter((need) => !has(need)).join(', ');
  if (missing !== '' && process.env['GRAPEVINE_REQUIRE_CONSUL'] === '1')
    throw new Error(`${title}: needs ${missing}`);
  describeIf(missing === '', missing, title, fn);
}

function has(need: string): boolean {
  if (need === 'Linux') return process.platform === 'linux';
  if (need === 'DOCKER_HOST') return Boolean(process.env[need]);
  if (need === 'namespaces') return spawnSync('unshare', ['-rnm', 'true']).status === 0;
  const [program = '', versionMin] = need.split(' ');
  const { error, stdout } = spawnSync(program, ['--version'], { encoding: 'utf8' });
  return (
    error === undefined && (versionMin === undefined || Number(/\d+/.exec(stdout)?.[0]) >= Number(versionMin))
  );
}

function describeIf(isThere: boolean, needed: string, title: string, fn: () => void): void {
  const { describe, test } = globalThis as unknown as {
    describe: typeof jestDescribe;
    test: typeof jestTest;
  };
  if (isThere) {
    describe(title, fn);
    return;
  }
  describe(title, () => {
    test.todo(`needs ${needed}`);
  });
}
