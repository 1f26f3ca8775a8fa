import { expect, test } from '@jest/globals';
import { projectRoot, runCommand } from '../support/agent-process.ts';

// The first seeds of each kind in seeds.test.ts, which is too long for every change.
test.each([
  ['fleets with all kinds of faults', '--seeds 3', /partition/],
  ['migrations under load', '--lent --gateways 3 --seconds 15 --seeds 2', /cutover \d/],
  ['migrations with faults in their steps', '--moves --gateways 3 --seeds 4', /way back \d/],
  ['groups that lose their leaders', '--group --gateways 4 --seconds 12 --seeds 2', /ballots [2-9]/],
  ['groups in a migration', '--group --moves --gateways 4 --seconds 12 --seeds 1', /cutover \d/],
  [
    'clients that share keys with a client of Consul',
    '--shared --gateways 3 --seconds 12 --seeds 2',
    /shared rounds \d\d/,
  ],
])('%s pass all checks of the simulator', async (_, args, happened) => {
  const ran = await runCommand(process.execPath, ['scripts/sim.ts', ...args.split(' ')], {
    cwd: projectRoot(),
  });
  expect(ran).toEqual({ code: 0, stdout: expect.stringMatching(/^\d+ seeds?, 0 failed/m), stderr: '' });
  expect(ran.stdout).toMatch(happened);
});
