import { expect, test } from '@jest/globals';
import { groupOfRegion, nextAutoGroupStep } from '../../compat/fleet/auto-group.ts';
import { must } from '../../src/kernel/assert.ts';
import type { Command } from '../../src/state/command.ts';
import type { SimGateway } from './lib/gateway.ts';
import { entryAt } from './lib/leaders.ts';
import { QuietFleet } from './lib/quiet-fleet.ts';
import { createSession } from './lib/regions.ts';
import { Rng } from './lib/rng.ts';

// A site begins with one server, and adds others while a client writes. `SEEDS=50` runs more seeds.

const seeds = Array.from({ length: Number(process.env['SEEDS'] ?? 6) }, (_, n) => String(n + 1));

const put = (key: string): Command => ({
  kind: 'kv-put',
  key,
  flags: 0n,
  value: Buffer.from('v'),
  mode: { kind: 'plain' },
});

/** Starts one server. Every gateway then does what its process does under `grapevine.auto_group`. */
async function startSite(seed: string, regions = 1): Promise<QuietFleet> {
  const quiet = await QuietFleet.start(1, regions, seed);
  const { fleet } = quiet;
  const busy = new WeakSet<object>();
  let ids = 0;
  const newId = (): string => `99999999-0000-4000-8000-${String(++ids).padStart(12, '0')}`;
  const look = (): void => {
    for (const { process } of fleet.up) {
      const command = busy.has(process) ? undefined : nextAutoGroupStep(process, [], newId);
      if (command === undefined) continue;
      busy.add(process);
      process.loop.propose(command, () => busy.delete(process));
    }
    fleet.queue.after(200, look);
  };
  look();
  return quiet;
}

async function grow(quiet: QuietFleet, count: number): Promise<void> {
  for (let n = 0; n < count; n++) quiet.fleet.addGateway();
  await quiet.pass(15_000);
}

function ownersAt({ process: { port } }: SimGateway): Record<string, string> {
  return Object.fromEntries(
    port.zones().map(({ prefix, owner, group }) => [prefix, group ? 'a group' : owner]),
  );
}

const groupsAt = ({ process }: SimGateway): readonly string[] =>
  process.port.groups.list().map(({ seats }) =>
    seats
      .map(({ name }) => name)
      .toSorted()
      .join(),
  );

test.each(seeds)(
  'seed %s: crashes delay the group of three servers, and it then outlives the first one',
  async (seed) => {
    const rng = new Rng(seed).split('faults');
    const quiet = await startSite(seed);
    const { fleet } = quiet;
    const first = quiet.at(0);
    const acknowledged: string[] = [];
    let written = 0;
    const write = (): void => {
      const key = `order/${written++}`;
      if (first.isUp)
        first.process.loop.propose(put(key), ({ kind }) => {
          if (kind === 'kv') acknowledged.push(key);
        });
      fleet.queue.after(rng.exponential(200), write);
    };
    write();
    for (let n = 0; n < 6; n++) {
      if (n < 2) fleet.addGateway();
      await quiet.pass(rng.exponential(700));
      const victim = rng.pick(fleet.gateways);
      victim.crash('killed');
      await quiet.pass(rng.range(0, 2000));
      fleet.restart(victim);
    }
    await quiet.pass(30_000);

    const others = fleet.gateways.slice(1);
    for (const server of others) server.crash('away');
    await quiet.pass(3000);
    first.crash('lost for ever');
    for (const server of others) fleet.restart(server);
    await quiet.pass(30_000);
    const second = must(others[0]);
    expect(acknowledged.length).toBeGreaterThan(50);
    expect(acknowledged.filter((key) => entryAt(second, key) === undefined)).toEqual([]);
    expect([(await quiet.do(second, put('next'))).kind, groupsAt(second)]).toEqual(['kv', ['g0,g1,g2']]);
  },
);

test("the group gets the founder's zones and those of a migration, and none that was given to one gateway", async () => {
  const quiet = await startSite('1');
  await grow(quiet, 1);
  const [first, second] = [quiet.at(0), quiet.at(1)];
  await quiet.do(first, { kind: 'zone-delegate', prefix: 'here/', toNodeId: first.nodeId });
  await quiet.do(first, { kind: 'zone-delegate', prefix: 'there/', toNodeId: second.nodeId });
  await quiet.do(first, { kind: 'zone-place', prefix: 'ruled/', toNodeId: second.nodeId });
  for (const prefix of ['lent/', 'here/lent/']) {
    const step = {
      of: 'kv',
      prefix,
      phase: 'mirror',
      expectStep: 0,
      reason: '',
      overridden: [],
      fences: [],
    } as const;
    await quiet.do(first, { kind: 'migration-step', ...step });
  }
  expect(groupsAt(first)).toEqual([]);
  await grow(quiet, 1);
  expect(ownersAt(first)).toMatchObject({
    '': 'a group',
    'lent/': 'a group',
    'here/': 'g0',
    'here/lent/': 'g0',
    'there/': 'g1',
    'ruled/': 'g1',
  });
});

test('each region gets one group, and one that an operator has dissolved does not return', async () => {
  const quiet = await startSite('1', 2);
  await grow(quiet, 7);
  const first = quiet.at(0);
  expect(groupsAt(first)).toHaveLength(2);
  for (const { id } of first.process.port.groups.list())
    await quiet.do(first, { kind: 'group-dissolve', id, toNodeId: first.nodeId });
  await quiet.pass(15_000);
  expect([groupsAt(first), ownersAt(first)]).toEqual([[], { '': 'g0' }]);
});

test('a zone that a server has taken over from its group stays there when the majority returns', async () => {
  const quiet = await startSite('1');
  await grow(quiet, 2);
  const [first, others] = [quiet.at(0), quiet.fleet.gateways.slice(1)];
  for (const server of others) server.crash('away');
  await quiet.pass(10_000);
  await quiet.do(first, { kind: 'zone-takeover', prefix: '', reason: 'two servers are away' });
  for (const server of others) quiet.fleet.restart(server);
  await quiet.pass(30_000);
  expect(ownersAt(first)).toEqual({ '': 'g0' });
});

test('after the loss of a majority and a takeover, new servers form a group again', async () => {
  const quiet = await startSite('1');
  await grow(quiet, 2);
  const first = quiet.at(0);
  for (const server of quiet.fleet.gateways.slice(1)) server.crash('lost for ever');
  await quiet.pass(60_000);
  await quiet.do(first, { kind: 'zone-takeover', prefix: '', reason: 'two disks are lost' });
  await quiet.pass(1000);
  const { id } = must(first.process.port.groups.list()[0]);
  await quiet.do(first, { kind: 'group-dissolve', id, toNodeId: first.nodeId });
  await grow(quiet, 2);
  expect([groupsAt(first), ownersAt(first)]).toEqual([['g0,g3,g4'], { '': 'a group' }]);
});

test.each(seeds)(
  'seed %s: a region whose group an operator has created in a cut gets no second one',
  async (seed) => {
    const quiet = await startSite(seed, 2);
    await grow(quiet, 3);
    const [first, second] = [quiet.at(0), quiet.at(1)];
    const { region } = second.process.machine.swim.self.facts;
    const isThere = (gateway: unknown): boolean =>
      quiet.fleet.gateways.indexOf(gateway as SimGateway) % 2 === 1;
    const repair = quiet.fleet.network.cut((a, b) => isThere(a) !== isThere(b));
    quiet.fleet.addGateway();
    const third = quiet.fleet.addGateway();
    await quiet.pass(1000);
    void third.process.port.join([second.process.machine.swim.self.facts.endpoint], 'lan');
    await quiet.pass(30_000);
    const plan = groupOfRegion(second.process.machine, region, 3, '88888888-0000-4000-8000-000000000001');
    expect(await quiet.do(second, plan as Command)).toEqual({ kind: 'catalog' });
    await quiet.pass(5000);
    repair();
    await quiet.pass(60_000);
    expect(first.process.port.groups.list().filter((group) => group.region === region)).toHaveLength(1);
  },
);

// Regions do not agree, so a command on one side of a cut cannot know of a group that the other side has just formed.
test('two groups of the same servers lose no write and give no lock to two, also when a server is lost', async () => {
  const quiet = await startSite('1', 2);
  await grow(quiet, 3);
  const { fleet } = quiet;
  const [first, second, third] = [quiet.at(0), quiet.at(1), quiet.at(3)];
  const { machine } = second.process;
  const { region, endpoint } = machine.swim.self.facts;
  const repair = fleet.network.cut((a, b) => a.region !== b.region);
  fleet.addGateway();
  void fleet.addGateway().process.port.join([endpoint], 'lan');
  await quiet.pass(2000);
  const ids = [1, 2].map((n) => `88888888-0000-4000-8000-00000000000${n}`);
  const plans = ids.map((id) => groupOfRegion(machine, region, 3, id) as Command);
  for (const [n, at] of [first, second].entries()) await quiet.do(at, must(plans[n]));
  repair();
  await quiet.pass(5000);
  for (const [n, toNodeId] of ids.entries())
    await quiet.do(first, { kind: 'zone-delegate', prefix: `${n}/`, toNodeId });
  await quiet.pass(2000);
  const acquireBoth = async (at: SimGateway, n: number): Promise<unknown> => {
    const mode = { kind: 'acquire', session: await createSession(quiet, at, n, { node: first.name }) };
    const sent = ['0/lock', '1/lock'].map((key) => quiet.send(at, { ...put(key), mode } as Command));
    return quiet.result(Promise.all(sent));
  };
  expect(await acquireBoth(second, 1)).toMatchObject([{ applied: true }, { applied: true }]);
  second.crash('lost for ever');
  await quiet.pass(10_000);
  expect(await acquireBoth(third, 2)).toMatchObject([{ applied: false }, { applied: false }]);
  expect(groupsAt(third).filter((seats) => seats === 'g1,g3,g5')).toHaveLength(2);
});
