import { expect, test } from '@jest/globals';
import { planGroup } from '../../src/node/groups/group-forming.ts';
import { Kind } from '../../src/state/kinds.ts';
import { groupId } from '../node/group-fleet.ts';
import { put } from '../node/machine.ts';
import type { SimGateway } from './lib/gateway.ts';
import { QuietFleet } from './lib/quiet-fleet.ts';

interface Region {
  readonly quiet: QuietFleet;
  readonly servers: readonly SimGateway[];
  /** Cuts the region off, until the returned function is called. */
  readonly cutOff: () => () => void;
  /** Whether another region takes one of the servers for failed. */
  readonly isAccused: () => boolean;
  readonly holders: () => readonly string[];
}

/** The first of some regions of three. Each of its servers holds a lock of its group, with a session that needs `serfHealth`. */
async function regionWithLocks(regions: number, seed: string): Promise<Region> {
  const quiet = await QuietFleet.start(3 * regions, regions, seed);
  const servers = [0, 1, 2].map((i) => quiet.at(i * regions));
  const names = servers.map(({ name }) => name);
  const first = quiet.at(0);
  const { swim, replica } = first.process.machine;
  const wish = { id: groupId, name: 'home', servers: names, region: '' };
  const create = planGroup({ ...wish, members: swim.members(), groups: replica.groups });
  if (create.kind !== 'group-create') throw new Error(JSON.stringify(create));
  await quiet.do(first, create);
  await quiet.pass(3000);
  await quiet.do(first, { kind: 'zone-delegate', prefix: '', toNodeId: groupId });
  for (const server of servers) {
    const { nodeId: id, name: node } = server;
    const checks = { nodeChecks: ['serfHealth'], serviceChecks: [] };
    const session = { id, node, name: '', lockDelayNs: 0, behavior: 'release', ttl: '', ...checks } as const;
    await quiet.do(server, { kind: 'session-create', session });
    await quiet.do(server, put(node, '', { kind: 'acquire', session: id }));
  }
  await quiet.pass(1000);
  const inside = new Set<unknown>(servers);
  const accuses = ({ process }: SimGateway): boolean =>
    process.machine.swim
      .members()
      .some(({ facts, state }) => state === 'failed' && names.includes(facts.name));
  return {
    quiet,
    servers,
    cutOff: () => quiet.fleet.network.cut((a, b) => inside.has(a) !== inside.has(b)),
    isAccused: () => quiet.fleet.up.some((each) => !inside.has(each) && accuses(each)),
    holders: () => names.filter((name) => first.store.get(Kind.kv, name)?.ix),
  };
}

test.each([
  [2, '1', 5000],
  [3, '3', 5000],
  [3, '4', 300],
  [5, '5', 300],
])(
  'with %i regions (seed %s), a link that returns for %i ms with rumours raises no suspicion, and releases no lock',
  async (regions, seed, upMs) => {
    const { quiet, servers, cutOff, isAccused, holders } = await regionWithLocks(regions, seed);
    const names = servers.map(({ name }) => name);
    const suspected = new Set<string>();
    const pass = async (ms: number): Promise<void> => {
      for (let passedMs = 0; passedMs < ms; passedMs += 10) {
        await quiet.pass(10);
        for (const { facts, state } of servers.flatMap(({ process }) => process.machine.swim.members()))
          if (state !== 'alive' && names.includes(facts.name)) suspected.add(facts.name);
      }
    };
    for (let round = 0; round < 3; round++) {
      const heal = cutOff();
      await quiet.pass(3000);
      while (!isAccused()) await quiet.pass(50);
      heal();
      await pass(upMs);
    }
    await pass(30_000);
    expect([...suspected]).toEqual([]);
    expect(holders()).toHaveLength(3);
    expect(isAccused()).toBe(false);
  },
);

test('a server that has really failed loses its lock within 15 s', async () => {
  const { quiet, servers, holders } = await regionWithLocks(3, '1');
  servers[2]?.crash('killed');
  await quiet.pass(15_000);
  expect(holders()).toEqual(['g0', 'g3']);
});
