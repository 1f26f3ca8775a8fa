import { expect, test } from '@jest/globals';
import { projectRoot, runCommand } from '../support/agent-process.ts';
import { describeAsRoot } from '../support/tools.ts';

const msMax = 480_000;

describeAsRoot('the drills', () => {
  test(
    'with the leader killed or cut from its peers, no write is lost, no lock doubled, and nobody has to act',
    async () => {
      const names = ['leader-killed', 'leader-cut-from-peers'];
      const args = ['--import=tsx', 'bench/drills/run.ts', '--only=grapevine', ...names];
      // The patient timeouts of other tests would outlast the TTL of these sessions.
      const env = { GRAPEVINE_DRILL: '1' };
      const { code, stdout, stderr } = await runCommand(process.execPath, args, { cwd: projectRoot(), env });
      expect({ code, said: code === 0 ? '' : stdout + stderr }).toEqual({ code: 0, said: '' });
      for (const name of names) expect(stdout).toContain(`| ${name} | Grapevine |`);
    },
    msMax,
  );
});
