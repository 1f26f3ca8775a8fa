import { afterAll, beforeAll, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import type { AgentProcess } from '../support/agent-process.ts';
import { startGateway } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { action, stepsOf } from './random-requests.ts';
import { problemsOf } from './live.ts';
import { sideOf, startAll } from './sides.ts';
import { untilSettled } from '../support/until-settled.ts';
import type { Side } from './run-scenario.ts';

// GRAPEVINE_CONFORMANCE_RUNS sets the number of runs. GRAPEVINE_CONFORMANCE_SEED repeats a failed run.
const runs = Number(process.env['GRAPEVINE_CONFORMANCE_RUNS'] ?? 200);
const seed = process.env['GRAPEVINE_CONFORMANCE_SEED'];
const runMsMax = 50_000 * Math.max(1, runs / 200);

describeRealConsul('random sequences of requests', () => {
  const agents: AgentProcess[] = [];
  let sides: readonly Side[];

  beforeAll(async () => {
    const config = { node_name: 'agent-one' };
    const starts = [startRealConsul, startRealConsul, startGateway].map((start) => () => start({ config }));
    sides = (await startAll(agents, starts)).map((agent) => sideOf(agent.nodeName, agent));
    await Promise.all(agents.map(untilSettled));
  }, 90_000);

  afterAll(() => Promise.all(agents.map((agent) => agent.stop())), 60_000);

  test(
    'two real Consuls give the same answers',
    async () => {
      await expect(compare(0, 1, Math.ceil(runs / 4))).resolves.toBeUndefined();
    },
    runMsMax + 30_000,
  );

  test(
    'a gateway gives the answers of a real Consul',
    async () => {
      await expect(compare(0, 2, runs)).resolves.toBeUndefined();
    },
    runMsMax + 30_000,
  );

  let run = 0;
  /** Rejects with the seed, the path and the shortest sequence with different answers. */
  async function compare(one: number, other: number, numRuns: number): Promise<void> {
    const [real, against] = [sides[one], sides[other]];
    if (real === undefined || against === undefined) throw new Error('no such side');
    const sequences = fc.array(action, { minLength: 1, maxLength: 25, size: 'max' });
    const answeredAlike = fc.property(sequences, async (actions) => {
      run += 1;
      const scenario = { title: 'random', steps: stepsOf(`run${run}`, actions) };
      const problems = await problemsOf(scenario, [real, against], other === 2);
      if (problems.length > 0) throw new Error(problems.join('\n'));
    });
    await fc.assert(answeredAlike, {
      numRuns,
      ...(seed === undefined ? {} : { seed: Number(seed) }),
      plugins: [fc.interruptAfterTimeLimit(runMsMax)],
    });
  }
});
