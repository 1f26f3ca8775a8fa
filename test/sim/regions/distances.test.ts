import { expect, test } from '@jest/globals';
import { regionDistances } from '../../../compat/fleet/region-distances.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { World } from '../light/world.ts';

test('a host is as far as its gateway, and other nodes have no region', async () => {
  const world = await World.start({ seed: '1', gateways: 2, regions: 2 });
  world.addHost(world.gateway(1).region, [world.gateway(1)]).start();
  await world.pass(5000);
  const distances = world.fleet.gateways.map(({ process, store }) => {
    const nodes = [...store.live(Kind.node)].map(({ key }) => key);
    return [...nodes, 'external'].map(regionDistances(process.port, store, () => 0));
  });
  expect(distances).toEqual([
    [0, 1, 1, undefined],
    [1, 0, 0, undefined],
  ]);
});
