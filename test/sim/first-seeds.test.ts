import { expect, test } from '@jest/globals';
import { projectRoot, runCommand } from '../support/agent-process.ts';

const group = '--group --gateways 4';
const staged = (fleet: string, faults: string, seed: number): string =>
  `${fleet} --seconds 8 --faults ${faults} --seed ${seed}`;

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
  // With these seeds, `npm run planted -- staged:` catches its faults.
  ['servers that arrive one by one', staged(group, 'late-servers', 1), /group formed/],
  ['groups that start after a takeover', staged(group, 'returning-owner', 6), /zones taken/],
  ['transactions beside a takeover', staged('--gateways 3', 'split-transaction', 5), /zones taken/],
  ['writes whose clients leave', staged(group, 'leaving-clients', 4), /write abandoned/],
  ['holders at a server that cannot send', staged(group, 'mute-server', 3), /successor of a mute holder/],
  [
    'migrations with many locks, double relays and a node without its ID',
    staged('--moves --gateways 3', 'many-locks,double-relays,lost-node-id', 2),
    /^(?=.*rollback of many locks)(?=.*double relay)(?=.*without its ID)/,
  ],
])('%s pass all checks of the simulator', async (_, args, happened) => {
  const ran = await runCommand(process.execPath, ['scripts/sim.ts', ...args.split(' ')], {
    cwd: projectRoot(),
  });
  expect(ran).toEqual({ code: 0, stdout: expect.stringMatching(/^\d+ seeds?, 0 failed/m), stderr: '' });
  expect(ran.stdout).toMatch(happened);
});
