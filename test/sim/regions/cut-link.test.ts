import { expect, test } from '@jest/globals';
import { put } from '../../node/machine.ts';
import { cutRegion, regionsOfThree } from '../lib/regions.ts';

test('a cut link is named, fails its requests at once, and fails no member', async () => {
  const quiet = await regionsOfThree(3);
  const server = quiet.at(1);
  const { port, machine } = server.process;
  const heal = cutRegion(quiet, 1, 2);
  await quiet.pass(40_000);
  // A member behind the cut is suspected now and then. Until it refutes that, it may be dead, and its link is not named.
  await quiet.until(() => machine.swim.members().every(({ state }) => state === 'alive'), 10_000);
  expect(port.linksDown()).toEqual(['g2', 'g5', 'g8']);
  const startMs = quiet.fleet.nowMs;
  const refusal = { reason: 'the link to group r2 is down' };
  expect(await quiet.do(server, put('r2/k', '1'))).toMatchObject(refusal);
  expect(await quiet.result(port.confirm({ kind: 'key', key: 'r2/k' }))).toMatchObject(refusal);
  expect(await quiet.result(port.confirm({ kind: 'catalog' }))).toMatchObject({
    zone: 'own nodes and sessions',
  });
  expect(quiet.fleet.nowMs - startMs).toBeLessThan(100);
  expect((await quiet.do(server, put('r0/k', '1'))).kind).toBe('kv');
  expect(machine.swim.stats().failures).toBe(0);
  heal();
  await quiet.until(() => port.linksDown().length === 0, 30_000);
  expect((await quiet.do(server, put('r2/k', '1'))).kind).toBe('kv');
});

// A known fault: while a member behind the cut is suspected, its link is not named, and requests to it wait.
test.failing('a cut link stays named for as long as the cut lasts', async () => {
  const quiet = await regionsOfThree(3);
  cutRegion(quiet, 1, 2);
  await quiet.pass(40_000);
  for (let second = 0; second < 60; second++) {
    expect(quiet.at(1).process.port.linksDown()).toEqual(['g2', 'g5', 'g8']);
    await quiet.pass(1000);
  }
});
