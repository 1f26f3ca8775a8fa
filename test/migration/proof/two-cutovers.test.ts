import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import type { FleetGateway } from '../../support/fleet-process.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { describeNeeding } from '../../support/tools.ts';
import { Testbed } from './testbed.ts';

describeNeeding(['go'], 'clients of Consul and of the gateways that share keys and locks', () =>
  describeRealConsul('through 2 cutovers and 2 rollbacks, with a gateway killed in one of each,', () => {
    let testbed: Testbed;
    afterAll(() => testbed?.close());

    /** Kills a gateway just after the leader has paused writes for the step. The step is then made, or it is asked for again. */
    async function killIn(step: 'cutover' | 'rollback', victim: FleetGateway): Promise<void> {
      const { agent } = await testbed.leader();
      const pauses = (): number => agent.output().match(/the authority moves.*hold/g)?.length ?? 0;
      const before = pauses();
      const outcome = testbed.order(step).catch(String);
      while (pauses() === before && (await Promise.race([outcome, sleep(2)])) === undefined);
      await victim.kill();
      await victim.restart();
      await outcome;
      await testbed.fleet.untilTogether();
      await testbed.walk(step);
    }

    test('lose no acknowledged write, read no outdated value, and never hold one lock together', async () => {
      testbed = await Testbed.start();
      await testbed.startClients();
      await testbed.walk('mirror', 'dual', 'shadow', 'local-reads');
      await testbed.swap();
      await killIn('cutover', await testbed.leader());
      await testbed.walk('rollback');
      await testbed.walk('cutover');
      const leader = await testbed.leader();
      await killIn('rollback', must(testbed.fleet.gateways.find((each) => each !== leader)));
      expect(await testbed.audit()).toEqual([]);
    }, 900_000);
  }),
);
