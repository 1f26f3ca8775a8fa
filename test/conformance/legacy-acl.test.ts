import { expect, test } from '@jest/globals';
import type { AgentProcess } from '../support/agent-process.ts';
import { startGateway } from '../support/gateway-process.ts';
import { describeOlderConsul, startRealConsul } from '../support/real-consul.ts';
import { problemsOf } from './live.ts';
import { legacyAcl } from './scenarios/legacy-acl.ts';
import { sideOf, startAll, startFor } from './sides.ts';

describeOlderConsul(
  'the ACL endpoints that Consul 1.11 removed',
  () => {
    test.each(legacyAcl.scenarios)(
      '$title',
      async (scenario) => {
        const agents: AgentProcess[] = [];
        try {
          const [consul, gateway] = await startAll(
            agents,
            [startRealConsul, startGateway].map((start) => () => startFor([legacyAcl], start)),
          );
          if (consul === undefined || gateway === undefined) throw new Error('two agents were to start');
          expect(
            await problemsOf(scenario, [sideOf('Consul', consul), sideOf('gateway', gateway)], true),
          ).toEqual([]);
        } finally {
          await Promise.all(agents.map((agent) => agent.stop()));
        }
      },
      180_000,
    );
  },
  '1.11',
);
