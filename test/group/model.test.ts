import { expect, test } from '@jest/globals';
import { RandomHistory } from './random-history.ts';

// `npm run planted -- group:` removes each rule of the protocol, and shows that this test or a neighbour notices.
// `HISTORIES=30000 npx jest test/group/model` runs more of them.
const histories = Number(process.env['HISTORIES'] ?? 2000);

test('in random histories no acknowledged write is lost, nothing shown is undone, and no consistent read is stale', () => {
  const total = { writes: 0, reads: 0, leaders: 0, changes: 0 };
  for (let seed = 1; seed <= histories; seed++) {
    const history = new RandomHistory(seed);
    try {
      history.run();
    } catch (error) {
      throw new Error(`seed ${seed}: ${String(error)}`, { cause: error });
    }
    for (const name of ['writes', 'reads', 'leaders', 'changes'] as const)
      total[name] += history.judge.counts[name];
  }
  // The faults must not be so many that nothing happens.
  expect(Object.entries(total).filter(([, count]) => count < histories)).toEqual([]);
}, 3_600_000);
