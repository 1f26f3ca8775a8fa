import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { projectRoot } from '../support/agent-process.ts';
import type { Mutation } from './lib/mutation.ts';
import { leavingOut, mutations } from './lib/mutations.ts';
import { runSeed } from './lib/run-seed.ts';

// The simulator must notice gateways that are broken on purpose, each with some seed, and nothing in gateways that are not.
// The stored seeds only save time. When a change of the gateways has moved one, the test searches for another, and
// `REWRITE=1 npx jest test/sim/mutations` stores it.

const seedsFile = join(projectRoot(), 'test/sim/mutation-seeds.json');
const storedSeeds = JSON.parse(readFileSync(seedsFile, 'utf8')) as Record<string, string>;

/** The rarest defects show with about one seed in thirty. */
const seedsMax = 200;
const searchMsMax = 30 * 60_000;

test.each(mutations.map((mutation) => [mutation.name, mutation] as const))(
  'found: %s',
  async (name, mutation) => {
    const seed = await catchingSeed(mutation, storedSeeds[name] ?? '1');
    expect((await runSeed(seed, { mutation: withoutDefect(mutation) })).problems).toEqual([]);
    if (seed === storedSeeds[name]) return;
    storedSeeds[name] = seed;
    if (process.env['REWRITE'] === '1') writeFileSync(seedsFile, `${JSON.stringify(storedSeeds, null, 2)}\n`);
    else
      console.warn(
        `"${name}" is now caught by seed ${seed}. Store it: REWRITE=1 npx jest test/sim/mutations`,
      );
  },
  searchMsMax,
);

test('a migration that leaves gateways out dates every deletion after the value that it removes', async () => {
  const mutation: Mutation = { name: 'none', faults: ['partition-set'], plan: leavingOut };
  expect((await runSeed('4', { mutation })).problems).toEqual([]);
});

async function catchingSeed(mutation: Mutation, first: string): Promise<string> {
  for (const seed of new Set([first, ...Array.from({ length: seedsMax }, (_, i) => String(i + 1))])) {
    const { problems } = await runSeed(seed, { mutation });
    // A checker that gives up has found nothing.
    if (problems.some((problem) => !problem.includes('not decided'))) return seed;
  }
  throw new Error(`none of ${seedsMax} seeds notices the defect`);
}

/** The same faults and the same plan, for gateways that are not broken. */
function withoutDefect({ faults, plan }: Mutation): Mutation {
  return { name: 'none', ...(faults !== undefined && { faults }), ...(plan !== undefined && { plan }) };
}
