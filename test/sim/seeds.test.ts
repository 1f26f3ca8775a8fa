import { execFile } from 'node:child_process';
import { describe, expect, test } from '@jest/globals';
import { projectRoot } from '../support/agent-process.ts';

// Small fleets with all kinds of faults. A seed that fails prints how to run it again.

const shares = 2;
const seedsPerShare = 30;

describe('fleets of 3 to 9 gateways pass all checks', () => {
  // In separate processes, which use all cores.
  test.concurrent.each(Array.from({ length: shares }, (_, i) => 1 + i * seedsPerShare))(
    'seeds from %i',
    async (first) => {
      const { code, output } = await simulate(
        '--from',
        `${first}`,
        '--seeds',
        `${seedsPerShare}`,
        '--keep-going',
      );
      const others = output.split('\n').filter((line) => !/^seed \d+: ok/.test(line));
      expect(others.join('\n')).toMatch(new RegExp(`^${seedsPerShare} seeds, 0 failed.*\n$`));
      expect(code).toBe(0);
    },
    900_000,
  );
});

describe('a Consul that is migrated under load and all kinds of faults, there and back,', () => {
  test.concurrent('loses no acknowledged write, revives no key and gives no lock to two', async () => {
    const args = ['--lent', '--gateways', '3', '--seconds', '15', '--seeds', '25', '--keep-going'];
    const { code, output } = await simulate(...args);
    const lines = output.split('\n');
    const others = lines.filter((line) => !/^seed \d+: ok/.test(line));
    expect(others.join('\n')).toMatch(/^25 seeds, 0 failed.*\n$/);
    expect(code).toBe(0);
    // Authority did move in many of the runs, and back in some.
    expect(lines.filter((line) => /[;,] cutover \d/.test(line)).length).toBeGreaterThan(10);
    expect(lines.filter((line) => /[;,] way back \d/.test(line)).length).toBeGreaterThan(4);
  }, 900_000);

  test.concurrent('passes the same checks in fleets of 3 to 9 gateways', async () => {
    const { output } = await simulate('--lent', '--seconds', '8', '--seeds', '3', '--keep-going');
    const others = output.split('\n').filter((line) => !/^seed \d+: ok/.test(line));
    expect(others.join('\n')).toMatch(/^3 seeds, 0 failed.*\n$/);
  }, 900_000);

  test.concurrent('passes when a takeover ends a session that also has a lock in another zone', async () => {
    const { output } = await simulate('--lent', '--gateways', '3', '--seconds', '15', '--seed', '241644246');
    expect(output).toMatch(/^seed \d+: ok.* takeover \d/);
  }, 900_000);

  test.concurrent('stands faults that aim at each stage of its moves', async () => {
    const { output } = await simulate('--moves', '--gateways', '3', '--seeds', '25', '--keep-going');
    const others = output.split('\n').filter((line) => !/^seed \d+: ok/.test(line));
    expect(others.join('\n')).toMatch(/^25 seeds, 0 failed.*\n$/);
    for (const what of [
      'way back',
      'killed in a move',
      'step missed',
      'zone below delegated',
      'catalog rollback',
    ])
      expect(output).toContain(what);
  }, 900_000);
});

describe('a group whose leader is the target of many faults', () => {
  test.concurrent.each([
    ['loses no write, applies none twice, and gives no lock to two', ['--seconds', '12'], 20],
    [
      'stays safe when a wiped disk meets a leave',
      ['--gateways', '3', '--seconds', '10', '--faults', 'wipe,leave'],
      5,
    ],
    ['carries a migration through its failovers', ['--moves', '--seconds', '12'], 5],
    ['gives clients that share keys what Consul gave them', ['--shared', '--seconds', '12'], 5],
  ])(
    '%s',
    async (_, args, seeds) => {
      const { output } = await simulate(
        '--group',
        '--gateways',
        '4',
        '--seeds',
        `${seeds}`,
        '--keep-going',
        ...args,
      );
      const others = output.split('\n').filter((line) => !/^seed \d+: ok/.test(line));
      expect(others.join('\n')).toMatch(new RegExp(`^${seeds} seeds, 0 failed.*\n$`));
      expect(output).toMatch(/ballots [2-9]/);
    },
    900_000,
  );
});

/** `npm run sim`, to its end. */
function simulate(...args: readonly string[]): Promise<{ readonly code: number; readonly output: string }> {
  const command = ['scripts/sim.ts', ...args];
  return new Promise((resolve) => {
    const child = execFile(
      process.execPath,
      command,
      { cwd: projectRoot(), maxBuffer: 64 << 20 },
      (_error, stdout, stderr) => resolve({ code: child.exitCode ?? -1, output: stdout + stderr }),
    );
  });
}
