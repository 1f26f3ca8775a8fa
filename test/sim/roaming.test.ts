import { expect, test } from '@jest/globals';
import { roam } from './lib/roam.ts';

// More seeds: `npm run sim -- --roaming`.

test.each([
  ['no fault', '3'],
  ['stalls', '1'],
  ['a wrong clock', '2'],
  ['a write during a step back', '248542210'],
])(
  'with %s, a client that changes servers with every request reads its own writes across every step',
  async (_, seed) => {
    expect((await roam(seed)).problems).toEqual([]);
  },
);
