import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import * as fc from 'fast-check';
import type { AgentProcess } from '../support/agent-process.ts';
import { startGateway } from '../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { untilSettled } from '../support/until-settled.ts';
import { problemsOf } from './live.ts';
import { clean, sideOf, startAll } from './sides.ts';
import { sequenceWithPermissions, stepsWithPermissions } from './random-permissions.ts';
import type { Side } from './run-scenario.ts';

// GRAPEVINE_CONFORMANCE_RUNS sets the number of runs, GRAPEVINE_SEED draws other ones.
const numRuns = Number(process.env['GRAPEVINE_CONFORMANCE_RUNS'] ?? 75);
const master = '11111111-aaaa-4bbb-8ccc-222222222222';

describeRealConsul('random sequences of requests with random policies and tokens', () => {
  describe.each(['deny', 'allow'])('under the default policy %s', (policy) => {
    const agents: AgentProcess[] = [];
    let sides: readonly [Side, Side];

    beforeAll(async () => {
      const acl = { enabled: true, default_policy: policy, tokens: { master, default: master } };
      const config = { node_name: 'agent-one', acl };
      const [real, gateway] = await startAll(agents, [
        () => startRealConsul({ config }),
        () => startGateway({ config }),
      ]);
      if (real === undefined || gateway === undefined) throw new Error('two agents were to start');
      sides = [sideOf('Consul', real), sideOf('gateway', gateway)];
      await Promise.all(agents.map(untilSettled));
    }, 90_000);
    afterAll(() => Promise.all(agents.map((agent) => agent.stop())), 60_000);

    test(
      'a gateway gives the answers of a real Consul',
      async () => {
        let run = 0;
        const answeredAlike = fc.property(sequenceWithPermissions, async (sequence) => {
          const steps = stepsWithPermissions(`run${(run += 1)}`, sequence);
          const problems = await problemsOf({ title: 'random', steps }, sides, true);
          // A sender may have made a query whose id it was not allowed to read.
          await Promise.all(sides.map(clean));
          expect(problems).toEqual([]);
        });
        await fc.assert(answeredAlike, { numRuns });
      },
      4000 * numRuns,
    );
  });
});
