import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { cpuLines, measureCpu } from '../../../migration/init/cpu-room.ts';
import { must } from '../../../src/kernel/assert.ts';

const [tooFew, oneCore] = [/too few free cores.*Add cores/, /little more than one.*Spread/];

test.each([
  ['a quiet server', { consul: 0.04, free: 1.8, cores: 2 }, true, []],
  ['a server that other programs fill', { consul: 0.04, free: 0.1, cores: 2 }, true, [tooFew]],
  ['a busy Consul on one core', { consul: 0.25, free: 0.7, cores: 1 }, true, [/with -region/]],
  ['the same with separate gateways', { consul: 0.25, free: 0.7, cores: 1 }, false, []],
  ['a busy Consul on a large machine', { consul: 1, free: 14, cores: 16 }, true, [oneCore]],
  ['a full machine with separate gateways', { consul: 1.5, free: 0.4, cores: 2 }, false, [tooFew, oneCore]],
])('`migrate init` warns only of the CPU that is missing: %s', (_, use, isInPlace, warnings) => {
  expect(cpuLines(use, isInPlace).filter((line) => line.startsWith('Warning'))).toEqual(
    warnings.map((each) => expect.stringMatching(each)),
  );
});

(process.platform === 'linux' ? test : test.skip)(
  'a process that fills the only core that it may use gets the warning, and one that is gone is named as not measured',
  async () => {
    const core = must(/Cpus_allowed_list:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]);
    const spin = 'console.log(); while (process.uptime() < 20);';
    const busy = spawn('taskset', ['-c', core, process.execPath, '-e', spin]);
    await once(busy.stdout, 'data');
    const [use, ofGone] = await Promise.all([measureCpu(must(busy.pid)), measureCpu(2 ** 30)]).finally(() =>
      busy.kill(),
    );
    expect(use?.cores).toBe(1);
    expect(use?.consul).toBeGreaterThan(0);
    expect(cpuLines(use, true)).toContainEqual(expect.stringMatching(tooFew));
    expect(cpuLines(ofGone, true)).toEqual([expect.stringContaining('was not measured')]);
  },
);
