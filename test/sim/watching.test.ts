import { expect, test } from '@jest/globals';
import { watchIndexes } from './lib/watching.ts';

// More seeds: `npm run sim -- --watching`.

test.each(['1', '2'])(
  'seed %s: through `finish`, restarts, a lost disk and a wrong clock, no change is missed, no stale ?cas= succeeds, and indexes agree',
  async (seed) => {
    expect((await watchIndexes(seed)).problems).toEqual([]);
  },
  120_000,
);
