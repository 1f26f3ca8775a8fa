import { expect, test } from '@jest/globals';
import { put } from '../node/machine.ts';
import type { SimGateway } from './lib/gateway.ts';
import { QuietFleet } from './lib/quiet-fleet.ts';
import { withhold } from './lib/three-regions.ts';

function leaveProblem({ process: { machine, port, onlyCopy } }: SimGateway): Promise<string | undefined> {
  return onlyCopy.problem(machine, (to, body, waitMs) => port.call(to, 'zone', body, waitMs));
}

test.each([
  ['its own write', 0],
  ['a write of a gateway that has died', 1],
])('a gateway may not leave while responding peers lack %s', async (_, leaverAt) => {
  const quiet = await QuietFleet.start(3, 1);
  const [owner, leaver] = [quiet.at(0), quiet.at(leaverAt)];
  const deliver = withhold(
    quiet.fleet.up.filter((each) => each !== leaver && each !== owner),
    'precious',
  );
  await quiet.do(owner, put('precious', 'v'));
  await quiet.pass(2000);
  if (leaver !== owner) owner.crash('a test');
  await quiet.pass(30_000);
  expect(await quiet.result(leaveProblem(leaver))).toContain('may have the only copy');
  deliver();
  await quiet.pass(60_000);
  expect(await quiet.result(leaveProblem(leaver))).toBeUndefined();
});

test('two gateways that leave together do not rely on each other', async () => {
  const quiet = await QuietFleet.start(3, 1);
  const [owner, second] = [quiet.at(0), quiet.at(1)];
  withhold([quiet.at(2)], 'precious');
  await quiet.do(owner, put('precious', 'v'));
  await quiet.pass(2000);
  const [ofOwner] = await quiet.result(Promise.all([leaveProblem(owner), leaveProblem(second)]));
  expect(ofOwner).toContain('may have the only copy');
});
