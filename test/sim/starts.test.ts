import { describe, expect, test } from '@jest/globals';
import { groupOfRegion } from '../../compat/fleet/auto-group.ts';
import { startupMsMax } from '../../src/node/startup/startup-check.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { put } from '../node/machine.ts';
import { readReplica } from './lib/clients.ts';
import { Disk } from './lib/disk.ts';
import { QuietFleet } from './lib/quiet-fleet.ts';
import { creating } from './lib/three-regions.ts';

const once = (key: string): Command => ({
  kind: 'kv-put',
  key,
  flags: 0n,
  value: new Uint8Array(),
  mode: { kind: 'cas', index: 0n },
});
const scope = { kind: 'key', key: 'once' } as const;

describe('an owner that is restored from a copy without its last write', () => {
  async function restored(count: number, silent: readonly number[]): Promise<QuietFleet> {
    const world = await QuietFleet.start(count, 2);
    const owner = world.at(0);
    const copy = owner.store.restoredTo(owner.store.mark);
    // The others miss the write.
    const others = world.fleet.gateways.filter(({ index }) => index > 0 && !silent.includes(index));
    for (const other of others) world.cut(other, ...silent.map((index) => world.at(index)));
    const repair = world.cut(owner, ...others);
    await world.do(owner, once('once'));
    await world.pass(400);
    owner.crash('to be restored');
    await world.pass(400);
    repair();
    owner.store = copy;
    for (const index of silent) world.at(index).pausedUntilMs = world.fleet.nowMs + 25_000;
    world.fleet.restart(owner);
    return world;
  }

  test.each([
    ['its only peer is', 2, [1]],
    ['both peers are', 3, [1, 2]],
    ['three of four peers are', 5, [1, 2, 3]],
  ])('decides nothing and claims no freshness while %s silent', async (_, count, silent) => {
    const world = await restored(count, silent);
    const { port } = world.at(0).process;
    for (let i = 0; i < 3; i++) {
      const asked = Promise.all([port.confirm(scope), world.send(world.at(0), once('once'))]);
      expect(await world.result(asked)).toMatchObject([{ kind: 'unconfirmed' }, { kind: 'not-owned' }]);
      expect(port.freshness(scope).knownLeader).toBe(false);
    }
    await world.pass(6000);
    expect(await world.do(world.at(0), once('once'))).toMatchObject({ kind: 'kv', applied: false });
  });
});

describe('a restarted owner', () => {
  async function restarted(count: number, dead: readonly number[]): Promise<QuietFleet> {
    const world = await QuietFleet.start(count, 2);
    for (const index of [0, ...dead]) world.at(index).crash('power cut');
    world.fleet.restart(world.at(0));
    return world;
  }

  test.each([
    ['that is the only gateway', 1, [], 0, 0],
    ['whose peers answer', 3, [], 1, 1500],
    ['with a majority', 3, [2], 1, 5100],
    ['without any peer', 3, [1, 2], startupMsMax - 100, startupMsMax + 100],
  ])('%s waits as long as is stated', async (_, count, dead, msMin, msMax) => {
    const world = await restarted(count, dead);
    const ms = await world.until(() => !world.at(0).process.machine.isStarting);
    expect(ms).toBeGreaterThanOrEqual(msMin);
    expect(ms).toBeLessThanOrEqual(msMax);
    expect(await world.do(world.at(0), once('once'))).toMatchObject({ kind: 'kv', applied: true });
  });

  test('stops waiting for a peer that an operator has removed', async () => {
    const world = await restarted(2, [1]);
    await world.until(() => !world.at(0).process.machine.isReachable(world.at(1).nodeId));
    expect(world.at(0).process.machine.isStarting).toBe(true);
    await world.result(world.at(0).process.port.forceLeave('g1', false));
    expect(world.at(0).process.machine.isStarting).toBe(false);
  });
});

describe('a gateway with an empty disk', () => {
  const keys = Array.from({ length: 600 }, (_, i) => `key-${i}`);

  async function filled(): Promise<QuietFleet> {
    const world = await QuietFleet.start(2, 2);
    for (const key of keys) {
      void world.send(world.at(0), put(key, 'x'.repeat(1000)));
      await world.pass(2);
    }
    await world.pass(1000);
    return world;
  }

  test('is complete only when readers see all keys, also beside other newcomers and without the owner', async () => {
    const world = await filled();
    const newcomers = [world.fleet.addGateway(), world.fleet.addGateway(), world.fleet.addGateway()];
    world.at(0).crash('killed');
    const keysWhenComplete = new Map<string, number>();
    await world.until(() => {
      for (const { name, process, store } of newcomers) {
        if (!process.port.isComplete || keysWhenComplete.has(name)) continue;
        keysWhenComplete.set(name, [...store.range(Kind.kv, '', undefined)].length);
      }
      return keysWhenComplete.size === newcomers.length;
    });
    expect([...keysWhenComplete.values()]).toEqual(newcomers.map(() => keys.length));
  });

  test('decides nothing in the zones that it owned before it has their keys', async () => {
    const world = await filled();
    const owner = world.at(0);
    owner.crash('disk lost');
    // A new origin, as a real process makes one.
    owner.store = new Disk(true);
    owner.store.transact(() => owner.store.setMeta('origin', 'f'.repeat(32)));
    world.fleet.restart(owner);
    await world.until(() => owner.process.machine.replica.zones.length > 0);
    const outcomes = await world.result(Promise.all(keys.map((key) => world.send(owner, once(key)))));
    expect(outcomes.filter((outcome) => outcome.kind !== 'kv' || outcome.applied)).toEqual([]);
  });
});

test.each(['1', '2', '3'])(
  'a cut link between two gateways that own nothing delays no write: seed %s',
  async (seed) => {
    const world = await QuietFleet.start(4, 2, seed);
    const askers = [world.at(1), world.at(3)] as const;
    const timed = async (): Promise<number> => {
      const fromMs = world.fleet.nowMs;
      const outcomes = await world.result(
        Promise.all(askers.map((each) => world.send(each, put(each.name, `${fromMs}`)))),
      );
      expect(outcomes.map(({ kind }) => kind)).toEqual(['kv', 'kv']);
      return world.fleet.nowMs - fromMs;
    };
    await timed();
    const usualMs = await timed();
    world.cut(...askers);
    for (let i = 0; i < 30; i++) {
      // One more round trip, for the entry.
      expect(await timed()).toBeLessThan(2 * usualMs + 50);
      await world.pass(200);
    }
  },
);

test.each([0, 1])(
  'nor is a write delayed while the other one of them overwrites a key all the time: %i',
  async (n) => {
    const world = await QuietFleet.start(4, 2);
    const [asked, busy] = [world.at(1 + 2 * n), world.at(3 - 2 * n)];
    const timed = async (): Promise<number> => {
      const fromMs = world.fleet.nowMs;
      expect(await world.do(asked, put('own', `${fromMs}`))).toMatchObject({ kind: 'kv' });
      return world.fleet.nowMs - fromMs;
    };
    await timed();
    const usualMs = await timed();
    world.cut(asked, busy);
    for (let ms = 0; ms < 8000; ms += 20)
      world.fleet.queue.after(ms, () => void world.send(busy, put('busy', `${ms}`)));
    for (let i = 0; i < 10; i++) {
      expect(await timed()).toBeLessThan(2 * usualMs + 50);
      await world.pass(200);
    }
  },
);

test.each(['1', '2', '3', '4', '5'])(
  'a restarted owner decides nothing in a zone that was taken over, seed %s',
  async (seed) => {
    const [first, second] = ['00000000-0000-4000-8000-000000000001', '00000000-0000-4000-8000-000000000002'];
    const world = await QuietFleet.start(3, 3, seed);
    const [heir, old] = [world.at(0), world.at(1)];
    await world.do(heir, { kind: 'zone-delegate', prefix: 'x/', toNodeId: old.nodeId });
    await world.do(old, creating(second, old.name, { ttl: '' }));
    await world.pass(1000);
    old.crash('killed');
    await world.pass(30_000);
    await world.do(heir, { kind: 'zone-takeover', prefix: 'x/', reason: 'test' });
    await world.do(heir, creating(first, heir.name, { ttl: '' }));
    expect(await world.do(heir, put('x/leader', '1', { kind: 'acquire', session: first }))).toMatchObject({
      applied: true,
    });

    world.fleet.restart(old);
    const requests = [put('x/leader', '2', { kind: 'acquire', session: second }), put('x/order', 'paid')];
    const outcomes = await world.result(Promise.all(requests.map((each) => world.send(old, each))));
    const [isGranted, isAcknowledged] = outcomes.map((each) => each.kind === 'kv' && each.applied);
    await world.pass(10_000);
    const isLost = isAcknowledged && readReplica(heir, 'x/order').value === null;
    expect({ isGranted, isLost, isStarting: old.process.machine.isStarting }).toEqual({
      isGranted: false,
      isLost: false,
      isStarting: false,
    });
  },
);

/** A group restarts after a far gateway has taken its zone and has granted a lock. The link between them comes up after `linkMs`. */
async function restartAfterTakeover(seed: string, linkMs: number) {
  const [first, second] = ['00000000-0000-4000-8000-000000000001', '00000000-0000-4000-8000-000000000002'];
  const world = await QuietFleet.start(6, 2, seed);
  const [heir, old] = [world.at(0), world.at(1)];
  const [far, servers] = [[0, 2, 4].map((n) => world.at(n)), [1, 3, 5].map((n) => world.at(n))];
  const { machine } = old.process;
  const id = '99999999-0000-4000-8000-000000000001';
  await world.do(old, groupOfRegion(machine, machine.swim.self.facts.region, 3, id) as Command);
  await world.pass(3000);
  await world.do(heir, { kind: 'zone-delegate', prefix: 'x/', toNodeId: id });
  await world.do(old, creating(second, old.name, { ttl: '' }));
  await world.pass(1000);
  for (const server of servers) server.crash('power cut');
  await world.pass(30_000);
  await world.do(heir, { kind: 'zone-takeover', prefix: 'x/', reason: 'test' });
  await world.do(heir, creating(first, heir.name, { ttl: '' }));
  expect(await world.do(heir, put('x/leader', '1', { kind: 'acquire', session: first }))).toMatchObject({
    applied: true,
  });

  for (const server of servers) {
    world.fleet.queue.after(linkMs, world.cut(server, ...far));
    world.fleet.restart(server);
  }
  const requests = [put('x/leader', '2', { kind: 'acquire', session: second }), put('x/order', 'paid')];
  const outcomes = await world.result(Promise.all(requests.map((each) => world.send(old, each))));
  const [isGranted, isAcknowledged] = outcomes.map((each) => each.kind === 'kv' && each.applied);
  await world.pass(linkMs + 7000);
  const isLost = isAcknowledged && readReplica(heir, 'x/order').value === null;
  return { isGranted, isLost, heir, old, first };
}

// The link needs longer than an election.
test.each(['1', '2', '3'])(
  'a restarted group decides nothing in a zone that a far gateway has taken over, seed %s',
  async (seed) => {
    expect(await restartAfterTakeover(seed, 3000)).toMatchObject({ isGranted: false, isLost: false });
  },
);

// Until the link is up, this cannot be told from a cut without a takeover, in which a region must serve its zones.
test('a group that restarts in a cut serves its zones, and what it decided after a takeover is then listed as conflicts', async () => {
  const { isGranted, heir, old, first } = await restartAfterTakeover('1', 8000);
  const conflicts = heir.store.setAside('conflicts', 0, 10).map(({ key }) => key);
  expect([isGranted, old.store.get(Kind.kv, 'x/leader')?.ix]).toEqual([true, first]);
  expect(conflicts).toEqual(expect.arrayContaining(['x/leader', 'x/order']));
});
