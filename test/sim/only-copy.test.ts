import { expect, test } from '@jest/globals';
import { onlyCopyProblem } from '../../compat/fleet/only-copy.ts';
import { put } from '../node/machine.ts';
import { QuietFleet } from './lib/quiet-fleet.ts';
import { withhold } from './lib/three-regions.ts';

test.each([
  ['its own write', 0],
  ['a write of a gateway that has died', 1],
])('a gateway may not leave while responding peers lack %s', async (_, leaverAt) => {
  const quiet = await QuietFleet.start(3, 1);
  const [owner, leaver] = [quiet.at(0), quiet.at(leaverAt)];
  const { machine, port } = leaver.process;
  const problem = (): Promise<string | undefined> =>
    quiet.result(onlyCopyProblem(machine, (to, body, waitMs) => port.call(to, 'zone', body, waitMs)));
  const deliver = withhold(
    quiet.fleet.up.filter((each) => each !== leaver && each !== owner),
    'precious',
  );
  expect(await problem()).toBeUndefined();
  await quiet.do(owner, put('precious', 'v'));
  await quiet.pass(2000);
  if (leaver !== owner) owner.crash('a test');
  await quiet.pass(30_000);
  expect(await problem()).toContain('may have the only copy');
  deliver();
  await quiet.pass(60_000);
  expect(await problem()).toBeUndefined();
});
