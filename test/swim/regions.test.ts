import { expect, test } from '@jest/globals';
import { factsOf, Pool, type Node } from './pool.ts';

const isHome = ({ facts }: Node): boolean => facts.region === 'r0';

function regionsOfThree(regions: number): Pool {
  const pool = new Pool(1);
  pool.encoded = false;
  pool.delayMs = (a, b) => (a.facts.region === b.facts.region ? 0.5 : 40);
  for (let n = 0; n < 3 * regions; n++) {
    const node = pool.add(factsOf(n + 1, { region: `r${Math.floor(n / 3)}` }), n === 0 ? 'cafe' : '');
    if (n > 0) pool.join(node, pool.node(0));
  }
  pool.run(20_000);
  return pool;
}

test.each([3, 10, 30])(
  'one of %i regions notices within 15 s that it is cut off, and its return fails nobody else',
  (regions) => {
    const pool = regionsOfThree(regions);
    pool.carries = (a, b) => isHome(a) === isHome(b);
    const startMs = pool.nowMs;
    pool.runUntil(() => pool.nodes.filter(isHome).every(({ swim }) => swim.liveCount() === 3), 60_000);
    expect(pool.nowMs - startMs).toBeLessThanOrEqual(15_000);
    pool.carries = () => true;
    pool.run(40_000);
    expect(
      pool
        .events('failed')
        .filter((text) => !/node-[123] /.test(text))
        .slice(0, 3),
    ).toEqual([]);
    expect(pool.nodes.every(({ swim }) => swim.liveCount() === 3 * regions)).toBe(true);
  },
);

test('a region whose links lose 30 % of all messages causes no failure', () => {
  const pool = regionsOfThree(5);
  pool.carries = (a, b) => isHome(a) === isHome(b) || pool.random() >= 0.3;
  pool.run(120_000);
  expect(pool.events('failed')).toEqual([]);
});
