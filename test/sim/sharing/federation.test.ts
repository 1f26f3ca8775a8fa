import { expect, test } from '@jest/globals';
import { runBadHome, runFaults } from './run.ts';

// `npm run sim -- datacenters` runs the same with more seeds and time. `npm run planted -- sharing` removes the rules that this checks.

test.each([
  { seed: 1, datacenters: 4, seconds: 40 },
  { seed: 2, datacenters: 4, seconds: 40 },
])('copies converge after faults, and no revoked token returns: %j', async (plan) => {
  expect(await runFaults(plan)).toEqual([]);
});

test('a home that floods or sends bad rows changes no figure of the others', async () => {
  const plan = { seed: 1, datacenters: 5, seconds: 4 };
  const well = await runBadHome(plan, 'well');
  expect(well.arrivalsMs.length).toBeGreaterThan(20);
  expect(well.roundTripsMax).toBeLessThan(4);
  const [flood, poison] = [await runBadHome(plan, 'flood'), await runBadHome(plan, 'poison')];
  for (const { arrivalsMs, ageMsMax, copied } of [flood, poison]) {
    expect([arrivalsMs, copied.foreign]).toEqual([well.arrivalsMs, 0]);
    expect(ageMsMax).toBeLessThan(2500);
  }
  expect(flood.copied.rows).toBeGreaterThan(500);
  expect(flood.copied.rows).toBeLessThanOrEqual(1 + 6 * 200);
  expect(poison.copied.skipped).toBeGreaterThan(0);
});
