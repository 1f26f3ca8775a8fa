import { expect, test } from '@jest/globals';
import { projectRoot, runCommand } from '../support/agent-process.ts';

const msMax = 480_000;
const title =
  'with the leader killed or cut from its peers, no write is lost, no lock doubled, and nobody has to act';

if (process.getuid?.() === 0) {
  test(
    title,
    async () => {
      const names = ['leader-killed', 'leader-cut-from-peers'];
      const args = ['--import=tsx', 'bench/drills/run.ts', '--only=grapevine', ...names];
      const { code, stdout, stderr } = await runCommand(process.execPath, args, { cwd: projectRoot() });
      expect({ code, said: code === 0 ? '' : stdout + stderr }).toEqual({ code: 0, said: '' });
      for (const name of names) expect(stdout).toContain(`| ${name} | Grapevine |`);
    },
    msMax,
  );
} else {
  test.todo(`needs root, for network namespaces: ${title}`);
}
