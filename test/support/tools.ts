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
