import { expect, test } from '@jest/globals';
import type { Mutation } from './lib/mutation.ts';
import { mutations } from './lib/mutations.ts';
import { runSeed } from './lib/run-seed.ts';

// The simulator must notice gateways that are broken on purpose, each with some seed, and nothing in gateways that are
// not. Each mutation names a seed that catches it. Any change in the gateways may change what happens with that seed.
// Then others are tried, which takes up to a minute, and the test passes and prints the seed to store.

const seedsMax = 40;

const named = mutations.map((mutation) => [mutation.name, mutation] as const);
test.each(named)('found: %s', async (name, mutation) => {
  const seeds = [mutation.seed, ...Array.from({ length: seedsMax }, (_, i) => String(i + 1))];
  let found = 'none';
  for (const seed of seeds) {
    const { problems } = await runSeed(seed, { mutation });
    // A checker that gives up has found nothing.
    if (problems.every((problem) => problem.includes('not decided'))) continue;
    found = seed;
    break;
  }
  expect(found).not.toBe('none');
  if (found !== mutation.seed) {
    console.warn(`"${name}" is no longer caught by seed ${mutation.seed}, but by ${found}: store that one`);
  }
  expect((await runSeed(found, { mutation: withoutDefect(mutation) })).problems).toEqual([]);
});

/** The same faults and the same plan, for gateways that are not broken. */
function withoutDefect({ faults, plan }: Mutation): Mutation {
  return { name: 'none', ...(faults !== undefined && { faults }), ...(plan !== undefined && { plan }) };
}
