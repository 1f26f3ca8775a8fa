import { expect, test } from '@jest/globals';
import { put } from '../../node/machine.ts';
import { cutRegion, regionsOfThree } from '../lib/regions.ts';

test('a cut link is named, fails its requests at once, and fails no member', async () => {
  const quiet = await regionsOfThree(3);
  const server = quiet.at(1);
  const { port, machine } = server.process;
  const heal = cutRegion(quiet, 1, 2);
  await quiet.pass(40_000);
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

test('a cut link stays named for as long as the cut lasts, also while its members are suspected', async () => {
  const quiet = await regionsOfThree(3);
  cutRegion(quiet, 1, 2);
  await quiet.pass(40_000);
  const { port, machine } = quiet.at(1).process;
  const states = new Set<string>();
  for (let look = 0; look < 600; look++) {
    expect(port.linksDown()).toEqual(['g2', 'g5', 'g8']);
    for (const { state } of machine.swim.members()) states.add(state);
    await quiet.pass(100);
  }
  expect([...states].toSorted()).toEqual(['alive', 'suspect']);
});

test('a member that has died behind a cut link is no longer named once it counts as failed', async () => {
  const quiet = await regionsOfThree(3);
  cutRegion(quiet, 1, 2);
  await quiet.pass(40_000);
  quiet.at(8).crash('killed');
  await quiet.pass(40_000);
  expect(quiet.at(1).process.port.linksDown()).toEqual(['g2', 'g5']);
});
