import { expect, test } from '@jest/globals';
import { must } from '../../src/kernel/assert.ts';
import type { GatewayMachine } from '../../src/node/gateway-machine.ts';
import type { Command } from '../../src/state/command.ts';
import { Kind } from '../../src/state/kinds.ts';
import { encodeKv } from '../../src/state/values.ts';
import { bytes, put } from '../node/machine.ts';
import { firstOrigin } from './lib/boot.ts';
import { Disk } from './lib/disk.ts';
import { Fleet } from './lib/fleet.ts';
import type { SimGateway } from './lib/gateway.ts';
import { planOf } from './lib/plan.ts';
import { Rng } from './lib/rng.ts';
import { difference } from './lib/verdict.ts';

const waitS = 40;

/** Four gateways. `gone` has copied a key, and all have it. */
class World {
  readonly fleet: Fleet;
  readonly owner: SimGateway;
  readonly other: SimGateway;
  readonly away: SimGateway;
  readonly gone: SimGateway;
  /** Gateways that take no step of a removal. */
  readonly idle = new Set<SimGateway>();

  constructor(seed = '1', loss = 0) {
    const rng = new Rng(seed);
    this.fleet = new Fleet({
      rng,
      verbose: true,
      plan: {
        ...planOf(seed, rng.split('plan'), { faults: ['restore-backup'] }),
        clientsPerGateway: 0,
        skewMs: 500,
      },
      mutation: {
        name: 'a short wait',
        options: (options) => ({ ...options, logRemovalWaitMs: waitS * 1000 }),
      },
    });
    this.owner = this.fleet.addGateway();
    this.other = this.fleet.addGateway();
    this.away = this.fleet.addGateway();
    this.gone = this.fleet.addGateway();
    this.run(5);
    this.copy(this.gone, 'copied', 7, 'x');
    this.run(30);
    Object.assign(this.fleet.network.faults, { loss });
  }

  run(seconds: number): void {
    for (let i = 0; i < seconds; i++) {
      for (const gateway of this.fleet.up.filter((each) => !this.idle.has(each))) {
        const stableStamp = machine(gateway).stableStamp(gateway.now) ?? 0;
        this.do(gateway, { kind: 'collect-tombstones', belowIndex: stableStamp, stableStamp, limit: 1000 });
      }
      this.fleet.queue.runUntil(this.fleet.nowMs + 1000);
    }
  }

  do(gateway: SimGateway, command: Command): void {
    this.fleet.clients.command(gateway, command, () => {});
  }

  copy(by: SimGateway, key: string, stamp: number, text: string | null): void {
    const value =
      text === null ? null : encodeKv({ flags: 0n, lockIndex: 0, session: '', value: bytes(text) });
    const records = [{ kind: Kind.kv, key, stamp, born: 1, value, ix: null } as const];
    this.do(by, { kind: 'mirror-apply', source: 's', timeline: 1, records, cursors: {} });
  }

  forget(gateway: SimGateway): void {
    gateway.crash('for long');
    this.run(25);
    this.owner.propose({ kind: 'force-leave', token: 0, name: gateway.name, prune: true });
    this.run(3);
  }

  /** `gone` is forgotten, and all that it wrote is deleted. */
  emptyLog(): void {
    this.forget(this.gone);
    this.copy(this.owner, 'copied', 8, null);
    this.do(this.owner, { kind: 'catalog-deregister', node: this.gone.name, serviceId: '', checkId: '' });
    this.run(5);
  }

  /** Answers how to start the gateway from its disk as it is now. */
  backUp(gateway: SimGateway): () => void {
    const disk = gateway.store;
    const backup = disk.restoredTo(disk.mark);
    return () => this.startWith(gateway, backup);
  }

  startWith(gateway: SimGateway, disk: Disk): void {
    gateway.crash('for another disk');
    gateway.store = disk;
    this.fleet.restart(gateway);
  }

  /** The running gateways that know the log of `gone`: on disk, in memory, or in what they tell others. */
  get knowing(): readonly string[] {
    const origin = firstOrigin(this.gone.nodeId);
    const knows = (each: SimGateway): boolean =>
      each.store.origins().some(({ id }) => id === origin) ||
      machine(each).replica.originLog(origin) !== undefined ||
      machine(each).replication.headKnown(origin) > 0;
    return this.fleet.up.filter(knows).map(({ name }) => name);
  }

  having(key: string): readonly string[] {
    return this.fleet.up.filter(({ store }) => store.get(Kind.kv, key)?.value).map(({ name }) => name);
  }

  get hasRefused(): boolean {
    return this.fleet.trace.lines.some((line) => line.includes('has missed the removal of old logs'));
  }

  expectOneFleet(): void {
    this.do(must(this.fleet.up.at(-1)), put('last', '1'));
    this.run(15);
    expect(this.having('last')).toHaveLength(this.fleet.up.length);
    expect(this.having('copied')).toEqual([]);
    expect(difference(this.fleet)).toBeUndefined();
    expect(new Set(this.fleet.up.map((each) => machine(each).replication.digest)).size).toBe(1);
  }
}

function machine(gateway: SimGateway): GatewayMachine {
  return must(gateway.machine);
}

test('an unneeded log goes after the wait, with its list, and no restart or newcomer brings it back', () => {
  const world = new World();
  world.emptyLog();
  world.run(waitS - 10);
  expect(world.knowing).toEqual(['g0', 'g1', 'g2']);
  world.run(30);
  expect(world.knowing).toEqual([]);
  expect(machine(world.other).replica.unneededLogs.announced).toBeUndefined();
  world.backUp(world.other)();
  world.fleet.addGateway();
  world.run(10);
  world.expectOneFleet();
  expect([world.knowing, world.hasRefused]).toEqual([[], false]);
});

test('a gateway that removes a log later than the others does not hand it back', () => {
  const world = new World();
  world.emptyLog();
  world.idle.add(world.other);
  world.run(waitS + 20);
  world.idle.add(world.owner).add(world.away);
  world.run(90);
  expect(world.knowing).toEqual(['g1']);
});

test('a log stays while a row names it', () => {
  const world = new World();
  world.copy(world.gone, 'kept', 7, 'x');
  world.run(2);
  world.emptyLog();
  world.run(2 * waitS);
  expect([world.knowing.length, world.having('kept').length]).toEqual([3, 3]);
});

test('a log stays while a member has not agreed, and the whole wait follows', () => {
  const world = new World();
  world.idle.add(world.other);
  world.emptyLog();
  world.run(2 * waitS);
  world.idle.clear();
  world.run(waitS - 5);
  expect(world.knowing).toHaveLength(3);
  world.run(20);
  expect(world.knowing).toEqual([]);
});

test('a log stays while a member that has not agreed is down', () => {
  const world = new World();
  world.idle.add(world.other);
  world.emptyLog();
  world.other.crash('for long');
  world.run(2 * waitS);
  expect(world.knowing).toEqual(['g0', 'g2']);
});

test('a log stays while the owner of a zone is forgotten, so that it can come back', () => {
  const world = new World();
  world.do(world.owner, { kind: 'zone-delegate', prefix: 'far/', toNodeId: world.away.nodeId });
  world.run(2);
  world.forget(world.away);
  world.emptyLog();
  world.run(2 * waitS);
  world.fleet.restart(world.away);
  world.run(10);
  world.expectOneFleet();
  world.run(waitS);
  expect([world.knowing, world.hasRefused]).toEqual([[], false]);
});

test('a gateway that returns during the wait keeps its log, and revives nothing', () => {
  const world = new World();
  world.emptyLog();
  world.run(15);
  world.fleet.restart(world.gone);
  world.run(2 * waitS);
  world.expectOneFleet();
  expect([world.knowing.length, world.hasRefused]).toEqual([4, false]);
});

test('a backup from the time of the wait is taken in after the removal', () => {
  const world = new World();
  world.emptyLog();
  const restore = world.backUp(world.away);
  world.run(waitS + 20);
  expect(world.knowing).toEqual([]);
  restore();
  world.run(3 * waitS);
  world.expectOneFleet();
  expect([world.knowing, world.hasRefused]).toEqual([[], false]);
});

test('a newcomer that stops while it joins, just before the removal, is taken in after it', () => {
  const world = new World();
  const { fleet } = world;
  world.emptyLog();
  world.run(waitS - 15);
  const newcomer = fleet.addGateway();
  while (machine(newcomer).cluster === '') fleet.queue.runUntil(fleet.nowMs + 1);
  world.forget(newcomer);
  world.run(10);
  expect(world.knowing).toEqual([]);
  fleet.restart(newcomer);
  world.run(10);
  expect(world.hasRefused).toBe(false);
  world.expectOneFleet();
});

test('a newcomer takes no removal from a gateway of another datacenter', () => {
  const { fleet, owner } = new World();
  const newcomer = fleet.addGateway();
  fleet.network.cut(() => true);
  const { cluster, swim } = machine(owner);
  const removalsAfter = (datacenter: string): string | undefined => {
    const facts = { ...swim.self.facts, datacenter };
    const body = {
      ...swim.self,
      kind: 'push-pull-reply',
      seq: 999,
      run: 1,
      cluster,
      facts,
      digest: 0,
      members: 1,
    };
    newcomer.receive(owner.endpoint, { cluster, messages: [{ family: 'swim', body, removals: [7] }] });
    fleet.queue.runUntil(fleet.nowMs + 100);
    return newcomer.store.getMeta('log_removals');
  };
  expect([removalsAfter('dc2'), removalsAfter('dc1')]).toEqual([undefined, '7']);
});

test('a newcomer that got its state from an old database revives nothing', () => {
  const world = new World();
  const { fleet, gone } = world;
  world.emptyLog();
  world.run(5);
  const newcomer = fleet.addGateway();
  while (machine(newcomer).cluster === '') fleet.queue.runUntil(fleet.nowMs + 1);
  const apart = new Set<unknown>([gone, newcomer]);
  const heal = fleet.network.cut((a, b) => apart.has(a) !== apart.has(b));
  fleet.restart(gone);
  newcomer.propose({ kind: 'join', pool: 'lan', token: 0, endpoints: [gone.endpoint] });
  world.run(60);
  expect(world.having('copied')).toEqual(['g3', 'g4']);
  gone.crash('for good');
  world.forget(newcomer);
  heal();
  // The first removal is the only one: a second one would refuse the newcomer anyway.
  for (let s = 0; s < 2 * waitS && world.knowing.length > 0; s++) world.run(1);
  expect(world.knowing).toEqual([]);
  world.idle.add(world.owner);
  fleet.restart(newcomer);
  world.run(60);
  expect([world.having('copied'), world.hasRefused]).toEqual([['g4'], true]);
});

test('the wait begins again after a gateway that had not agreed, so its backup of that time is taken in', () => {
  const world = new World();
  const rollBack = world.backUp(world.away);
  world.emptyLog();
  world.run(10);
  world.idle.add(world.away);
  rollBack();
  world.run(waitS);
  const restore = world.backUp(world.away);
  world.idle.clear();
  world.run(10);
  restore();
  world.run(2 * waitS);
  expect([world.knowing, world.hasRefused]).toEqual([[], false]);
  world.expectOneFleet();
});

test.each(['gone', 'away'] as const)(
  'an older database of %s revives nothing, and an empty one is taken in',
  (who) => {
    const world = new World();
    const restore = world.backUp(world[who]);
    world.emptyLog();
    world.run(waitS + 20);
    restore();
    world.run(90);
    expect([world.having('copied'), world.knowing]).toEqual([[world[who].name], [world[who].name]]);
    expect(world.hasRefused).toBe(true);
    const empty = new Disk(true);
    empty.transact(() => empty.setMeta('origin', 'e'.repeat(32)));
    world.startWith(world[who], empty);
    world.run(20);
    world.expectOneFleet();
  },
);

test.each(['2', '3', '4', '5'])(
  'seed %s: newcomers, restarts and lost packets during a removal leave one fleet without the log',
  (seed) => {
    const world = new World(seed, 0.03);
    const rng = new Rng(`faults ${seed}`);
    world.emptyLog();
    world.run(waitS - 15);
    for (let i = 0; i < 8; i++) {
      if (rng.chance(0.4)) world.fleet.addGateway();
      else world.backUp(rng.pick(world.fleet.up))();
      world.run(rng.between(1, 6));
    }
    world.run(2 * waitS);
    world.expectOneFleet();
    expect(world.knowing).toEqual([]);
  },
);
