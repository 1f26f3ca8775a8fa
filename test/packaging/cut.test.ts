import { expect, test } from '@jest/globals';
import { runCommand } from '../support/agent-process.ts';
import { describeRealConsul } from '../support/real-consul.ts';
import { describeAsRoot, describeNeeding, describeWithTool } from '../support/tools.ts';

// The small form of `npm run chaos -- cut`. Its package is made by nfpm, which Go builds.
describeAsRoot('a datacenter with a host in another region', () =>
  describeWithTool('systemd-nspawn', 'under systemd', () =>
    describeNeeding(['go', 'sshd', 'sudo'], 'with the package and ssh', () =>
      describeRealConsul('is migrated in place by five commands', () => {
        test('and the host then keeps its locks, writes, registrations and DNS through an import, a cut and its backlog', async () => {
          // The step `undo` would add a second migration. The step `rollback` undoes one host.
          const drill = ['--import=tsx', 'bench/drills/cut/run.ts', 'small', '--without=undo'];
          const { code, stdout, stderr } = await runCommand(process.execPath, drill);
          expect(code === 0 ? '' : stdout + stderr).toBe('');
          expect(stdout).toMatch(
            /swap\.sh[^]*-to shadow[^]*swap -undo[^]*finish\.sh[^]*\$ grapevine migrate init -region us=[^]*An import of[^]*These went on in us[^]*A backlog of[^]*no job ran twice[^]*linearizable[^]*PASSED small/,
          );
        }, 900_000);
      }),
    ),
  ),
);
