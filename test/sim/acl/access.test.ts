import { expect, test } from '@jest/globals';
import { aclMutations } from './mutations.ts';
import { runAclSeed } from './run.ts';

// GRAPEVINE_ACL_SEEDS sets the number of seeds.
const seedsTo = (last: number): readonly string[] => Array.from({ length: last }, (_, i) => String(i + 1));
const seeds = seedsTo(Number(process.env['GRAPEVINE_ACL_SEEDS'] ?? 10));
const testMsMax = 300_000;

test.each(seeds)(
  'with partitions, revocations and late gateways no answer shows more or less than the lists allow: seed %s',
  async (seed) => {
    const { problems, answers } = await runAclSeed(seed);
    expect(problems.slice(0, 5)).toEqual([]);
    expect(answers.permissions).toBeGreaterThan(100);
  },
  testMsMax,
);

test(
  'a seed gives the same run each time',
  async () => {
    expect(await runAclSeed('1')).toEqual(await runAclSeed('1'));
  },
  testMsMax,
);

test.each(Object.entries(aclMutations))(
  'found: %s',
  async (_, mutation) => {
    let found: readonly string[] = [];
    for (const seed of seedsTo(40)) {
      found = (await runAclSeed(seed, mutation)).problems;
      if (found.length > 0) break;
    }
    expect(found[0]).toMatch(/ answers "|holds secrets/);
  },
  testMsMax,
);
