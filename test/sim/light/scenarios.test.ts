import { expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { coreTag } from '../../../src/node/core-tag.ts';
import { attachedHealth, rowsOfNode } from '../../../src/state/catalog/attached-nodes.ts';
import { checkValue, getService, serviceValue } from '../../../src/state/catalog/catalog.ts';
import type { Command } from '../../../src/state/command.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { register, serviceOf } from '../../node/machine.ts';
import type { SimGateway } from '../lib/gateway.ts';
import { World, type SimHost } from './world.ts';

async function worldWith(gateways: number, hosts: number, criticalMsMax = Infinity): Promise<World> {
  const world = await World.start({ seed: '1', gateways, regions: 1, criticalMsMax });
  for (let i = 0; i < hosts; i++) world.addHost(0).start();
  await world.pass(3000);
  return world;
}

const statuses = (world: World, hosts: readonly SimHost[]): ReadonlySet<string | undefined> =>
  new Set(hosts.flatMap((host) => world.fleet.up.map((gateway) => world.statusAt(gateway, host))));

const liveRows = (gateway: SimGateway, { name }: SimHost): readonly string[] =>
  rowsOfNode(gateway.store, name).flatMap(({ key, value }) =>
    value === null ? [] : key.replace('\u0001', '/'),
  );

const only = (status: string | undefined): ReadonlySet<string | undefined> => new Set([status]);

const propose = (gateway: SimGateway, command: Command): void =>
  gateway.process.loop.propose(command, () => {});

test('a gateway with a full core that stops hearing most hosts raises an alert, and fails none that returns in time', async () => {
  const world = await worldWith(1, 21);
  world.gateway(0).propose({ kind: 'set-tag', name: coreTag, value: 'full' });
  const [dead, ...cut] = world.hosts.slice(0, 20);
  must(dead).die();
  for (const host of cut) host.cutFrom.add(world.gateway(0));
  let criticals = 0;
  world.onCommit = (gateway) =>
    (criticals += cut.filter((host) => world.statusAt(gateway, host) !== 'passing').length);
  await world.pass(60_000);
  expect(world.alerts).toEqual([expect.stringContaining('Many light agents fell silent at once')]);
  expect(world.agentsOf(world.gateway(0)).attachments.inMassFailure).toBe(20);
  for (const host of cut) host.cutFrom.clear();
  await world.pass(20_000);
  expect(criticals).toBe(0);
  expect(statuses(world, [must(dead)])).toEqual(only('critical'));
  expect(world.agentsOf(world.gateway(0)).attachments.inMassFailure).toBe(0);
});

test('hosts that come at once to a slow gateway are refused before they give up, and all attach in the end', async () => {
  const world = await worldWith(1, 0);
  world.fleet.slowDown(world.gateway(0), 400, 6000);
  for (let i = 0; i < 1000; i++) world.addHost(0).start();
  await world.pass(2900);
  const problems = new Set(world.hosts.flatMap(({ link }) => link?.problem ?? []));
  expect(problems).toEqual(new Set([expect.stringContaining('too many agents are attaching')]));
  await world.pass(10_000);
  expect(statuses(world, world.hosts)).toEqual(only('passing'));
});

test('requests from before the start do not lead a host to another gateway than its heartbeats', async () => {
  const world = await worldWith(3, 0);
  for (let i = 0; i < 20; i++) world.addHost(0).start(2);
  await world.pass(3000);
  const astray = world.hosts.filter(
    ({ gateway, name }) => !world.agentsOf(must(gateway)).attachments.isAttached(name),
  );
  expect(astray.map(({ name }) => name)).toEqual([]);
});

test('a host attaches to the gateway that it has chosen before its swap', async () => {
  const world = await worldWith(3, 0);
  const links = Array.from({ length: 20 }, () => world.addHost(0).openLink());
  const choices = Promise.all(links.map((link) => link.chosen()));
  await world.pass(1000);
  const chosen = await choices;
  for (const link of links) link.start();
  await world.pass(1000);
  expect(links.map(({ gateway, isAttached }) => isAttached && gateway)).toEqual(chosen);
  expect(new Set(chosen).size).toBe(3);
});

test('after a mass death, the hosts of a gateway with a full core keep their state for five minutes at most', async () => {
  const world = await worldWith(1, 12);
  world.gateway(0).propose({ kind: 'set-tag', name: coreTag, value: 'full' });
  for (const host of world.hosts) host.die();
  await world.pass(295_000);
  expect(statuses(world, world.hosts)).toEqual(only('passing'));
  await world.pass(5000);
  expect(statuses(world, world.hosts)).toEqual(only('critical'));
});

test.each([
  [14, 40],
  [20, 40],
  [9, 9],
  [20, 21],
  [40, 40],
])('%i dead hosts of %i are no mass failure, and are critical within 12 s', async (count, all) => {
  const world = await worldWith(1, all);
  const dead = world.hosts.slice(0, count);
  for (const host of dead) host.die();
  await world.pass(7900);
  expect(statuses(world, dead)).toEqual(only('passing'));
  await world.pass(4100);
  expect([statuses(world, dead), world.alerts]).toEqual([only('critical'), []]);
});

test.each([
  [{ suspicionMult: 30, probeIntervalMs: 1000 }, 1, 31_000],
  [{ suspicionMult: 4, probeIntervalMs: 5000 }, 1, 25_000],
  [{ suspicionMult: 10, probeIntervalMs: 1000 }, 99, 21_000],
])(
  'with the gossip_lan %j and %i hosts, a dead host passes for the %i ms that Consul waits at the least',
  async (lan, hosts, waitMs) => {
    const world = await World.start({ seed: '1', gateways: 1, regions: 1, lan });
    for (let i = 0; i < hosts; i++) world.addHost(0).start();
    await world.pass(3000);
    const dead = must(world.hosts[0]);
    dead.die();
    await world.pass(waitMs);
    expect(statuses(world, [dead])).toEqual(only('passing'));
    await world.pass(4000);
    expect(statuses(world, [dead])).toEqual(only('critical'));
  },
);

test('a host that dies with its gateway also gets the time of a patient gossip_lan', async () => {
  const lan = { suspicionMult: 60, probeIntervalMs: 1000 };
  const world = await World.start({ seed: '1', gateways: 3, regions: 1, lan });
  const host = world.addHost(0).start();
  await world.pass(3000);
  const gateway = must(host.gateway);
  host.die();
  gateway.crash('simulated');
  await world.pass(61_000);
  expect(statuses(world, [host])).toEqual(only('passing'));
  await world.pass(40_000);
  expect(statuses(world, [host])).toEqual(only('critical'));
});

test('a gateway that stalls fails none of its hosts', async () => {
  const world = await worldWith(1, 3);
  const seen = new Set<string | undefined>();
  world.onCommit = () => statuses(world, world.hosts).forEach((status) => seen.add(status));
  world.gateway(0).pausedUntilMs = world.nowMs + 30_000;
  for (const host of world.hosts) host.cutFrom.add(world.gateway(0));
  await world.pass(30_000);
  for (const host of world.hosts) host.cutFrom.clear();
  await world.pass(15_000);
  expect(seen).toEqual(only('passing'));
});

test('a move to another gateway rewrites serfHealth and nothing else', async () => {
  const world = await worldWith(2, 1);
  const host = must(world.hosts[0]);
  const first = must(host.gateway);
  const index = first.store.highestIndex();
  host.cutFrom.add(first);
  await world.pass(20_000);
  expect(host.gateway).not.toBe(first);
  expect(rowsOfNode(first.store, host.name).filter(({ modifyIndex }) => modifyIndex > index)).toMatchObject([
    { kind: Kind.check, key: 'host-0\u0001serfhealth' },
  ]);
});

test('a host attaches in its own region, and returns there after an outage', async () => {
  const world = await World.start({ seed: '1', gateways: 2, regions: 2 });
  const host = world.addHost(1).start();
  await world.pass(2000);
  expect(host.gateway?.name).toBe('g1');
  host.cutFrom.add(world.gateway(1));
  await world.pass(10_000);
  expect(host.gateway?.name).toBe('g0');
  host.cutFrom.clear();
  await world.pass(610_000);
  expect(host.gateway?.name).toBe('g1');
});

test.each([
  ['its name', (clone: SimHost, first: SimHost) => Object.assign(clone, { name: first.name })],
  [
    'its name and id',
    (clone: SimHost, first: SimHost) => Object.assign(clone, { name: first.name, id: first.id }),
  ],
  ['its id', (clone: SimHost, first: SimHost) => Object.assign(clone, { id: first.id })],
])('a clone of a host with %s is refused until that host is critical', async (_, copy) => {
  const world = await worldWith(2, 1);
  const first = must(world.hosts[0]);
  const clone = copy(world.addHost(0), first).start();
  await world.pass(15_000);
  expect([first.generation, clone.link?.problem]).toEqual([
    1,
    expect.stringContaining('"host-0" is alive with id'),
  ]);
  first.die();
  await world.pass(16_000);
  expect(clone.link?.isAttached).toBe(true);
});

test('the name of a running gateway is refused', async () => {
  const world = await worldWith(2, 0);
  const host = Object.assign(world.addHost(0), { name: 'g1' }).start();
  await world.pass(2000);
  expect(host.link?.problem).toContain('belongs to a running gateway');
});

test('leaving removes the node, at another gateway if the last one has just failed', async () => {
  const world = await worldWith(2, 1);
  const host = must(world.hosts[0]);
  host.cutFrom.add(must(host.gateway));
  const leaving = host.link?.stop(true);
  await world.pass(20_000);
  expect(await leaving).toBe(true);
  expect(world.fleet.gateways.map((gateway) => liveRows(gateway, host))).toEqual([[], []]);
});

test('force-leave and reconnect_timeout remove a critical node, and no live one', async () => {
  const world = await worldWith(2, 3, 60_000);
  const [forced, timedOut, alive] = world.hosts as [SimHost, SimHost, SimHost];
  forced.die();
  timedOut.die();
  await world.pass(12_000);
  for (const { name } of [forced, alive]) void world.agentsOf(world.gateway(1)).forceLeave(name);
  await world.pass(50_000);
  const shown = (): unknown => world.hosts.map((host) => [...statuses(world, [host])]);
  expect(shown()).toEqual([[undefined], ['critical'], ['passing']]);
  await world.pass(45_000);
  expect(shown()).toEqual([[undefined], [undefined], ['passing']]);
  expect(alive.generation).toBe(1);
});

test('a service that a cut-off gateway wrote for a host which has left meanwhile is removed', async () => {
  const world = await worldWith(2, 1);
  const host = must(world.hosts[0]);
  const first = must(host.gateway);
  const repair = world.fleet.network.cut(() => true);
  host.set('late', 'passing');
  await world.pass(100);
  host.cutFrom.add(first);
  host.set('late', undefined);
  void host.link?.stop(true);
  await world.pass(4000);
  repair();
  await world.pass(10_000);
  expect(liveRows(first, host)).toEqual(['host-0/late', 'host-0/service:late']);
  await world.pass(60_000);
  expect(world.fleet.gateways.map((gateway) => liveRows(gateway, host))).toEqual([[], []]);
});

test("what clients write to a host's node is undone, except for tags that it lets them override", async () => {
  const world = await worldWith(2, 0);
  const host = world.addHost(0, [world.gateway(1)]);
  const plain = host.state();
  const service = { ...serviceOf(host.name), enableTagOverride: true };
  let tags = ['own'];
  host.state = () => ({
    ...plain,
    services: [...plain.services, { value: { ...service, tags }, token: '' }],
  });
  host.start();
  await world.pass(1000);
  const other = world.gateway(0);
  const before = liveRows(other, host);
  const shownTags = (): unknown => serviceValue(must(getService(other.store, host.name, 's'))).tags;
  propose(other, { ...register(host.name), service: { ...service, id: 'foreign' } });
  propose(other, { ...register(host.name), service: { ...service, tags: ['given'] } });
  propose(other, { kind: 'catalog-deregister', node: host.name, serviceId: 'web', checkId: '' });
  await world.pass(1000);
  expect([liveRows(other, host), shownTags()]).toEqual([before, ['given']]);
  tags = ['changed'];
  void host.link?.changed();
  await world.pass(1000);
  expect(shownTags()).toEqual(['changed']);
  propose(other, { kind: 'catalog-deregister', node: host.name, serviceId: '', checkId: '' });
  await world.pass(1000);
  expect(liveRows(other, host)).toEqual(before);
});

test('what an operator deregisters of a host without a token stays away until the host has one again', async () => {
  const world = await worldWith(2, 0);
  const [host, other, { resolve }] = [world.addHost(0, [world.gateway(1)]).start(), world.gateway(0), world];
  await world.pass(1000);
  const before = liveRows(other, host);
  for (const [serviceId, left] of [
    ['web', ['host-0/serfhealth', 'host-0']],
    ['', []],
  ] as const) {
    world.resolve = () => ({ kind: 'refused', message: 'ACL not found' });
    await world.pass(5000);
    propose(other, { kind: 'catalog-deregister', node: host.name, serviceId, checkId: '' });
    await world.pass(1000);
    host.set('web', 'warning');
    await world.pass(5000);
    expect(liveRows(other, host)).toEqual(left);
    world.resolve = resolve;
    await world.pass(10_000);
    expect(liveRows(other, host)).toEqual(before);
  }
});

test('a deregistered service stays away while its own token is refused, and the other entries of its host stay', async () => {
  const world = await worldWith(2, 0);
  const [host, other, { resolve }] = [world.addHost(0, [world.gateway(1)]), world.gateway(0), world];
  host.services.set('pay', 'passing');
  host.serviceToken = 'of services';
  host.start();
  await world.pass(1000);
  const before = liveRows(other, host);
  world.resolve = (secret) =>
    secret === '' ? resolve(secret) : { kind: 'refused', message: 'ACL not found' };
  propose(other, { kind: 'catalog-deregister', node: host.name, serviceId: 'pay', checkId: '' });
  await world.pass(10_000);
  expect(liveRows(other, host)).toEqual(before.filter((key) => !key.includes('pay')));
  world.resolve = resolve;
  await world.pass(10_000);
  expect(liveRows(other, host)).toEqual(before);
});

test('a secret that is ended while its host attaches does not come back', async () => {
  const world = await worldWith(1, 0);
  const [host, { attachments }] = [world.addHost(0), world.agentsOf(world.gateway(0))];
  const request = { datacenter: 'dc1', token: '', state: host.state(), missedMs: 0, home: '' };
  const first = attachments.attach({ ...request, generation: 1, secret: '' });
  await world.pass(1000);
  const { secret } = (await first) as { secret: string };
  world.resolve = () => new Promise(() => {});
  const second = attachments.attach({ ...request, generation: 2, secret });
  await world.pass(100);
  void attachments.revoke(host.name);
  await world.pass(1000);
  expect(await second).toMatchObject({ kind: 'refused' });
});

test('while its token is being resolved, a secret neither registers a service again nor changes when its node is removed', async () => {
  const world = await worldWith(1, 0);
  const [host, gateway] = [world.addHost(0), world.gateway(0)];
  const { attachments } = world.agentsOf(gateway);
  host.set('web', 'passing');
  const request = { datacenter: 'dc1', token: '', state: host.state(), missedMs: 0, home: '' };
  const first = attachments.attach({ ...request, generation: 1, secret: '' });
  await world.pass(1000);
  const { secret } = (await first) as { secret: string };
  world.resolve = () => new Promise(() => {});
  const second = attachments.attach({ ...request, generation: 2, secret, reconnect: { ms: 1e12 } });
  await world.pass(1000);
  expect(await second).toMatchObject({ kind: 'attached' });
  expect(getService(gateway.store, host.name, 'web')).toBeDefined();
  propose(gateway, { kind: 'catalog-deregister', node: host.name, serviceId: 'web', checkId: '' });
  await world.pass(1000);
  expect(getService(gateway.store, host.name, 'web')).toBeUndefined();
  expect(checkValue(must(attachedHealth(gateway.store, host.name))).reconnect).toBeUndefined();
});

test('a new reconnect timeout applies once the token of a host that attached with its secret is accepted', async () => {
  const world = await worldWith(1, 0);
  const [host, gateway] = [world.addHost(0), world.gateway(0)];
  const { attachments } = world.agentsOf(gateway);
  const request = { datacenter: 'dc1', token: '', state: host.state(), missedMs: 0, home: '' };
  const timeoutMs = () => checkValue(must(attachedHealth(gateway.store, host.name))).reconnect?.ms;
  const first = attachments.attach({ ...request, generation: 1, secret: '', reconnect: { ms: 60_000 } });
  await world.pass(1000);
  const { secret } = (await first) as { secret: string };
  const { resolve } = world;
  world.resolve = () => new Promise(() => {});
  const second = attachments.attach({ ...request, generation: 2, secret, reconnect: { ms: 900_000 } });
  await world.pass(1000);
  expect(timeoutMs()).toBe(60_000);
  world.resolve = resolve;
  const { id } = (await second) as { id: string };
  void attachments.heartbeat({ id, changes: { ...host.state(), removedServices: [], removedChecks: [] } });
  await world.pass(1000);
  expect(timeoutMs()).toBe(900_000);
});

test('hosts return to a restarted gateway over time', async () => {
  const world = await worldWith(2, 20);
  world.gateway(1).crash('simulated');
  await world.pass(10_000);
  world.restart(world.gateway(1));
  await world.pass(250_000);
  expect(world.hosts.filter((host) => host.gateway === world.gateway(1)).length).toBeGreaterThanOrEqual(8);
  expect(statuses(world, world.hosts)).toEqual(only('passing'));
});

test('a host that died with its gateway stays critical at the others when that gateway returns', async () => {
  const world = await worldWith(3, 1);
  const host = must(world.hosts[0]);
  const own = must(host.gateway);
  const others = world.fleet.gateways.filter((gateway) => gateway !== own);
  host.die();
  own.crash('simulated');
  await world.pass(45_000);
  const seen = new Set<string | undefined>();
  world.onCommit = () => others.forEach((gateway) => seen.add(world.statusAt(gateway, host)));
  world.restart(own);
  await world.pass(20_000);
  expect(seen).toEqual(only('critical'));
});

test('advertise_reconnect_timeout removes a dead host, and no host behind a cut between regions', async () => {
  const world = await World.start({ seed: '1', gateways: 2, regions: 2 });
  const { gateways, network } = world.fleet;
  const [dead, ...living] = [world.gateway(1), ...gateways].map((gateway) =>
    Object.assign(world.addHost(gateway.region, [gateway]), { reconnect: { ms: 5000 } }).start(),
  );
  await world.pass(5000);
  const repair = network.cut(() => true);
  must(dead).die();
  await world.pass(180_000);
  expect(statuses(world, living)).toEqual(new Set(['passing', 'critical']));
  expect(world.statusAt(world.gateway(1), must(dead))).toBeUndefined();
  repair();
  await world.pass(120_000);
  expect([statuses(world, living), statuses(world, [must(dead)])]).toEqual([
    only('passing'),
    only(undefined),
  ]);
});

test('a gateway that is cut off within its region removes no host of another gateway after advertise_reconnect_timeout', async () => {
  const world = await World.start({ seed: '1', gateways: 2, regions: 1 });
  const host = Object.assign(world.addHost(0, [world.gateway(0)]), { reconnect: { ms: 5000 } }).start();
  await world.pass(5000);
  world.fleet.network.cut(() => true);
  await world.pass(120_000);
  expect(world.fleet.gateways.map((gateway) => world.statusAt(gateway, host))).toEqual([
    'passing',
    'critical',
  ]);
});

test('a host stops moving while all gateways are slow, and later leaves one silent gateway in 5 s', async () => {
  const world = await worldWith(3, 1);
  const host = must(world.hosts[0]);
  host.slowMs = 3200;
  await world.pass(30_000);
  const { generation } = host;
  await world.pass(25_000);
  expect([host.generation, statuses(world, [host])]).toEqual([generation, only('passing')]);
  host.slowMs = 0;
  await world.pass(20_000);
  const silent = must(host.gateway);
  host.cutFrom.add(silent);
  await world.pass(5200);
  expect(must(host.gateway).name).not.toBe(silent.name);
});

test.each(['stays away', 'restarts'])(
  'when a gateway %s, its hosts stay passing for as long as they keep arriving, and then a dead one fails',
  async (fate) => {
    const world = await worldWith(3, 150);
    const [own, other] = [world.gateway(1), world.gateway(2)];
    const [dead, ...slow] = world.hosts.filter((host) => host.gateway === own);
    expect(slow.length).toBeGreaterThan(30);
    must(dead).die();
    for (const host of slow) for (const gateway of world.fleet.gateways) host.cutFrom.add(gateway);
    own.crash('simulated');
    if (fate === 'restarts') world.restart(own);
    for (const host of slow) {
      host.cutFrom.delete(other);
      await world.pass(700);
      expect(statuses(world, slow)).toEqual(only('passing'));
    }
    await world.pass(40_000);
    expect([statuses(world, slow), statuses(world, [must(dead)])]).toEqual([
      only('passing'),
      only('critical'),
    ]);
  },
);

test.each([
  ['a crowd of other hosts keeps a silent host passing', 700, 'passing'],
  ['a trickle of other hosts does not keep a silent host passing', 5000, 'critical'],
])("after a gateway's restart, %s", async (_, apartMs, status) => {
  const world = await worldWith(3, 30);
  const own = world.gateway(1);
  const silent = must(world.hosts.find((host) => host.gateway === own));
  silent.die();
  own.crash('simulated');
  world.restart(own);
  for (let ms = 0; ms < 30_000; ms += apartMs) {
    world.addHost(own.region, [own]).start();
    await world.pass(apartMs);
  }
  expect(world.statusAt(own, silent)).toBe(status);
});

/** Resolves to the names of the gateways that lack a new service when its registration is acknowledged, and to the time until then. */
async function registering(
  world: World,
  host: SimHost,
  service: string,
): Promise<readonly [string[], number]> {
  const beganMs = world.nowMs;
  host.services.set(service, 'passing');
  const acknowledged = must(host.link)
    .changed()
    .then((): readonly [string[], number] => [
      world.fleet.up.filter(({ store }) => !getService(store, host.name, service)).map(({ name }) => name),
      world.nowMs - beganMs,
    ]);
  await world.pass(1000);
  return acknowledged;
}

test('a registration is acknowledged when the other gateways of the region show it, also if their disks are slow', async () => {
  const world = await worldWith(3, 1);
  const host = must(world.hosts[0]);
  for (const gateway of world.fleet.up)
    if (gateway !== host.gateway) world.fleet.slowDown(gateway, 100, 5000);
  const [lacking] = await registering(world, host, 'db');
  expect(lacking).toEqual([]);
});

test('a gateway that is cut off delays one registration, and fails none', async () => {
  const world = await worldWith(3, 1);
  const host = must(world.hosts[0]);
  const cut = must(world.fleet.up.find((gateway) => gateway !== host.gateway));
  world.fleet.network.cut((a, b) => a === cut || b === cut);
  const [first, second] = [await registering(world, host, 'db'), await registering(world, host, 'cache')];
  expect([first[0], second[0], first[1] >= 500, second[1] < 500]).toEqual([
    [cut.name],
    [cut.name],
    true,
    true,
  ]);
});
