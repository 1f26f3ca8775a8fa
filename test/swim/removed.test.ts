import { expect, test } from '@jest/globals';
import { lanProfile } from '../../src/swim/profile.ts';
import { factsOf, Pool, type Node } from './pool.ts';

/** Six members, of which the first three have been cut off for a minute. */
function parted(seed: number, profile = lanProfile): { pool: Pool; away: Node[]; home: Node[] } {
  const pool = Pool.of(6, seed, profile);
  const [away, home] = [pool.nodes.slice(0, 3), pool.nodes.slice(3)];
  pool.carries = (from, to) => away.includes(from) === away.includes(to);
  pool.run(60_000);
  return { pool, away, home };
}

function remove(pool: Pool, at: Node, others: readonly Node[], prune: boolean): void {
  for (const { facts } of others) pool.tell(at, (swim, nowMs) => swim.forceLeave(facts.name, prune, nowMs));
  pool.run(5000);
}

function heal(pool: Pool): void {
  for (const node of pool.nodes) node.events.length = 0;
  pool.carries = () => true;
  pool.run(60_000);
}

const removals = ['nothing', 'force-leave', 'prune'] as const;

test.each(removals.flatMap((home) => removals.map((away) => [home, away])))(
  'after %s on one side of a long cut, %s on the other and restarts of all, the pool is one within a minute',
  (atHome, atAway) => {
    const { pool, away, home } = parted(1);
    if (atHome !== 'nothing') remove(pool, pool.node(3), away, atHome === 'prune');
    if (atAway !== 'nothing') remove(pool, pool.node(0), home, atAway === 'prune');
    for (const node of pool.nodes) pool.restart(node);
    pool.run(11 * 60_000);
    heal(pool);
    expect(pool.nodes.map(({ swim }) => swim.liveCount())).toEqual([6, 6, 6, 6, 6, 6]);
  },
);

test('sides that have forgotten each other meet again, also after restarts', () => {
  const { pool } = parted(2, { ...lanProfile, reconnectTimeoutMs: 5000 });
  pool.run(120_000);
  for (const node of pool.nodes) pool.restart(node);
  expect(pool.node(0).swim.members()).toHaveLength(3);
  heal(pool);
  expect(pool.nodes.map(({ swim }) => swim.liveCount())).toEqual([6, 6, 6, 6, 6, 6]);
});

test.each([false, true])(
  'a removal beyond a cut (prune: %s) removes no neighbour when the sides meet',
  (prune) => {
    const { pool, away, home } = parted(3);
    remove(pool, pool.node(3), away, prune);
    remove(pool, pool.node(0), home, prune);
    heal(pool);
    expect(pool.events('left', 'forgotten', 'failed')).toEqual([]);
    expect(pool.agreed()).toBe(true);
  },
);

test.each([1, 2, 3, 4, 5, 6, 7, 8])(
  'seed %i: a returning member stops, and its replacement stays',
  (seed) => {
    const { pool, away } = parted(seed);
    remove(pool, pool.node(3), away, true);
    const heir = pool.add(factsOf(50, { name: 'node-1' }));
    pool.join(heir, pool.node(4));
    pool.run(10_000);
    heal(pool);
    const hasStopped = ({ effects }: Node): boolean =>
      effects.some((each) => each.kind === 'refused' && each.final);
    expect(pool.nodes.filter(hasStopped).map(({ facts }) => facts.id)).toEqual([pool.node(0).facts.id]);
    for (const { swim } of pool.nodes.slice(1)) expect(swim.member('node-1')?.facts.id).toBe(heir.facts.id);
  },
);

test('a returning member does not take its name from a replacement that is down', () => {
  const { pool, away, home } = parted(4);
  remove(pool, pool.node(3), away, true);
  const heir = pool.add(factsOf(50, { name: 'node-1' }));
  pool.join(heir, pool.node(4));
  pool.run(10_000);
  pool.crash(heir);
  pool.run(40_000);
  heal(pool);
  for (const { swim } of home) expect(swim.member('node-1')?.facts.id).toBe(heir.facts.id);
});

test('a member that has left by itself, and was pruned, is not looked for', () => {
  const pool = Pool.of(4, 5);
  const gone = pool.node(3);
  pool.tell(gone, (swim, nowMs) => swim.leave(1, nowMs));
  pool.run(10_000);
  remove(pool, pool.node(0), [gone], true);
  gone.disk.members.clear();
  pool.restart(gone);
  pool.run(120_000);
  expect(gone.swim.members()).toHaveLength(1);
});

test('a server that returns with an empty disk at its address is no conflict, and can get its old id back', () => {
  const pool = Pool.of(5, 6);
  const { name, endpoint } = pool.node(4).facts;
  pool.crash(pool.node(4));
  const empty = pool.add(factsOf(50, { name, endpoint }));
  pool.join(empty, pool.node(0), pool.node(1));
  pool.run(60_000);
  expect(pool.node(2).swim.member(name)?.facts.id).toBe(empty.facts.id);
  expect(pool.nodes.flatMap(({ effects }) => effects.filter(({ kind }) => kind === 'conflict'))).toEqual([]);
  pool.crash(empty);
  pool.restart(pool.node(4));
  pool.run(60_000);
  expect(pool.node(2).swim.member(name)?.facts.id).toBe(pool.node(4).facts.id);
});
