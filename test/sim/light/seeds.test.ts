import { expect, test } from '@jest/globals';
import { runLightSeed } from './run.ts';

// `npm run sim -- agents` runs this with 10,000 hosts, and `npm run planted -- light` shows that it notices a missing rule.

test('under all faults live hosts stay passing, dead ones turn critical, and replicas end with what agents have', async () => {
  const { problems, deadChecks } = await runLightSeed({ seed: '1', gateways: 4, hosts: 60 });
  expect(problems).toEqual([]);
  expect(deadChecks.silent).toBeGreaterThan(0);
  expect(deadChecks.stranded).toBeGreaterThan(0);
});
