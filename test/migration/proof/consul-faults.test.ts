import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { describeRealConsul } from '../../support/real-consul.ts';
import { describeNeeding } from '../../support/tools.ts';
import { Testbed } from './testbed.ts';

const faultMs = 2000;

describeNeeding(['go'], 'clients that share keys and locks', () =>
  describeRealConsul('lose no acknowledged write and read no outdated value', () => {
    let testbed: Testbed;
    afterAll(() => testbed?.close());

    async function killLeaderOfConsul(): Promise<void> {
      const { agent } = await testbed.cluster.leader();
      await agent.kill();
      await sleep(faultMs);
      await agent.restart();
      await testbed.cluster.untilLed();
    }

    async function killCopier(): Promise<void> {
      const copier = await testbed.copier();
      await copier.kill();
      await sleep(faultMs);
      await copier.restart();
      await testbed.fleet.untilTogether();
    }

    test("in dual, when the copier and Consul's leader are killed together, and when all links to Consul are cut", async () => {
      testbed = await Testbed.start();
      await testbed.startClients();
      await testbed.walk('mirror', 'passthrough', 'mirror', 'dual');
      await Promise.all([killCopier(), killLeaderOfConsul()]);
      await testbed.expectUnharmed('the kills');
      for (const link of testbed.links) link.cut();
      await sleep(faultMs);
      for (const link of testbed.links) link.heal();
      await expect(testbed.expectUnharmed('the cut')).resolves.toBeUndefined();
    }, 600_000);

    test('when Consul is restored from an older snapshot after the cutover, and loses its leader in the rollback', async () => {
      await testbed.walk('shadow', 'local-reads');
      await testbed.swap();
      await testbed.walk('cutover');
      const file = join(testbed.fleet.place, 'consul.snap');
      for (const verb of ['save', 'restore']) {
        const leader = await testbed.cluster.leader();
        expect(await leader.cli('snapshot', verb, file)).toMatchObject({ code: 0 });
        await testbed.expectUnharmed(`snapshot ${verb}`);
      }
      await Promise.all([testbed.walk('rollback'), killLeaderOfConsul()]);
      await testbed.walk('passthrough');
      expect(await testbed.audit()).toEqual([]);
    }, 600_000);
  }),
);
