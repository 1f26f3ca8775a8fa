import { expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { coreTag } from '../../../src/node/core-tag.ts';
import { homeRegion } from '../../../src/state/catalog/attached-nodes.ts';
import { World, type SimHost } from './world.ts';

/** Gateway 0 is in the first region and gateway 1 in the second. */
const worldOf = (gateways: number): Promise<World> =>
  World.start({ seed: '1', gateways, regions: 2, namesPeers: true });

const regionOf = (world: World, index: number): string =>
  world.gateway(index).process.port.self('lan').facts.region;

/** The host's gateway, and its home as that gateway has recorded it. */
const placeOf = (host: SimHost) => [host.gateway?.name, homeRegion(must(host.gateway).store, host.name)];

const displaced = (world: World, index: number): readonly string[] =>
  world.agentsOf(world.gateway(index)).attachments.displaced.map(({ node, why }) => `${node} ${why}`);

test('a far host is named, and moves within seconds and with open connections to a region that is added near it, while other hosts stay', async () => {
  const world = await worldOf(1);
  const [near, far] = [world.addHost(0).start(), world.addHost(1).start()];
  await world.pass(700_000);
  expect(displaced(world, 0)).toEqual([`${far.name} far`]);
  world.addGateway();
  await world.pass(30_000);
  expect([near, far].map(placeOf)).toEqual([
    ['g0', regionOf(world, 0)],
    ['g1', regionOf(world, 1)],
  ]);
  expect([...displaced(world, 0), ...displaced(world, 1)]).toEqual([]);
  expect([near.prepared, far.prepared]).toEqual([[], [['g1', 'g0']]]);
});

test('a host that attaches to a gateway with a full core is called far only if it stays slow afterwards', async () => {
  const world = await worldOf(1);
  const gateway = world.gateway(0);
  gateway.propose({ kind: 'set-tag', name: coreTag, value: 'full' });
  const [near, far] = [world.addHost(0), world.addHost(1)];
  near.busyMs.set(gateway, 300);
  for (const host of [near, far]) host.start();
  await world.pass(30_000);
  expect(displaced(world, 0)).toEqual([]);
  near.busyMs.clear();
  gateway.propose({ kind: 'set-tag', name: coreTag, value: undefined });
  await world.pass(10_000);
  expect(displaced(world, 0)).toEqual([`${far.name} far`]);
});

test('a host that changes its state with every heartbeat is called far only for its distance', async () => {
  const world = await worldOf(1);
  const [near, far] = [world.addHost(0).start(), world.addHost(1).start()];
  await world.pass(1000);
  for (let n = 0; n < 10; n++) {
    world.fleet.slowDown(world.gateway(0), Infinity, 40);
    for (const host of [near, far]) host.set(`job-${n}`, 'passing');
    await world.pass(1000);
  }
  expect(displaced(world, 0)).toEqual([`${far.name} far`]);
});

test('a new region whose first responses are slow still gets its hosts', async () => {
  const world = await worldOf(1);
  const host = world.addHost(1).start();
  await world.pass(20_000);
  world.addGateway();
  host.busyMs.set(world.gateway(1), 900);
  await world.pass(60_000);
  expect(host.gateway?.name).toBe('g0');
  host.busyMs.clear();
  await world.pass(125_000);
  expect(host.gateway?.name).toBe('g1');
});

test('a refuge during an outage does not become the home, and the host returns soon after it', async () => {
  const world = await worldOf(2);
  const host = world.addHost(1, [world.gateway(0)]).start();
  await world.pass(20_000);
  host.cutFrom.add(world.gateway(1));
  await world.pass(900_000);
  expect(placeOf(host)).toEqual(['g0', regionOf(world, 1)]);
  expect(displaced(world, 0)).toEqual([`${host.name} refuge`]);
  host.cutFrom.clear();
  await world.pass(30_000);
  expect(placeOf(host)).toEqual(['g1', regionOf(world, 1)]);
});

test('a host in a refuge names its home for reads, also if it has found a third region nearer', async () => {
  const world = await World.start({ seed: '1', gateways: 3, regions: 3, namesPeers: true });
  const host = world.addHost(1, [world.gateway(0)]);
  host.start();
  const reachOnly = async (index: number): Promise<void> => {
    host.cutFrom.clear();
    for (const other of [0, 1, 2]) if (other !== index) host.cutFrom.add(world.gateway(other));
    await world.pass(60_000);
    expect(placeOf(host)).toEqual([`g${index}`, regionOf(world, 0)]);
  };
  for (const index of [0, 1, 2]) await reachOnly(index);
  expect(host.link?.distantHome).toBe(regionOf(world, 0));
});

test('hosts stay in their region when it is busy, and when it has all hosts', async () => {
  const world = await worldOf(2);
  const hosts = Array.from({ length: 4 }, () => world.addHost(1).start());
  await world.pass(20_000);
  for (const host of hosts) host.busyMs.set(world.gateway(1), 800);
  await world.pass(1_300_000);
  expect(new Set(hosts.map(({ gateway }) => gateway?.name))).toEqual(new Set(['g1']));
});

test('grapevine.region keeps a host in a far region, and the name of a region without gateways does not', async () => {
  const world = await worldOf(2);
  const hosts = [regionOf(world, 0), 'nowhere'].map((pinned) =>
    Object.assign(world.addHost(1, [world.gateway(1)]), { pinned }).start(),
  );
  await world.pass(30_000);
  expect(hosts.map(placeOf)).toEqual([
    ['g0', regionOf(world, 0)],
    ['g1', regionOf(world, 1)],
  ]);
});

test('the new home of a host that has moved applies its advertise_reconnect_timeout', async () => {
  const world = await worldOf(2);
  const host = Object.assign(world.addHost(1, [world.gateway(0)]), { reconnect: { ms: 5000 } }).start();
  await world.pass(20_000);
  host.die();
  await world.pass(90_000);
  expect(world.statusAt(world.gateway(0), host)).toBeUndefined();
});
