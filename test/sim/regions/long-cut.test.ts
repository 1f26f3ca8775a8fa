import { expect, test } from '@jest/globals';
import { lanProfile } from '../../../src/swim/profile.ts';
import { put } from '../../node/machine.ts';
import { QuietFleet } from '../lib/quiet-fleet.ts';
import { cutRegion } from '../lib/regions.ts';
import { World } from '../light/world.ts';

test('regions that have forgotten each other meet again by themselves', async () => {
  const quiet = await QuietFleet.start(4, 2, '1', { profile: { ...lanProfile, reconnectTimeoutMs: 5000 } });
  const sizes = () => quiet.fleet.gateways.map(({ process }) => process.machine.swim.members().length);
  const heal = cutRegion(quiet, 0);
  await quiet.pass(150_000);
  expect(sizes()).toEqual([2, 2, 2, 2]);
  heal();
  await quiet.pass(70_000);
  expect(sizes()).toEqual([4, 4, 4, 4]);
  expect((await quiet.do(quiet.at(1), put('k', '1'))).kind).toBe('kv');
});

test('a living host that was deregistered beyond a cut is back when the cut ends', async () => {
  const world = await World.start({ seed: '1', gateways: 4, regions: 2, criticalMsMax: 20_000 });
  const far = new Set<unknown>([world.gateway(1), world.gateway(3)]);
  const host = world.addHost(world.gateway(1).region, [world.gateway(1)]).start();
  await world.pass(5000);
  const heal = world.fleet.network.cut((a, b) => far.has(a) !== far.has(b));
  await world.pass(120_000);
  expect(world.statusAt(world.gateway(0), host)).toBeUndefined();
  heal();
  await world.pass(60_000);
  expect(new Set(world.fleet.gateways.map((gateway) => world.statusAt(gateway, host)))).toEqual(
    new Set(['passing']),
  );
});
