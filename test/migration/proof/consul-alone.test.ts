import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { buildChecker } from '../../../bench/drills/clients/history.ts';
import { electionsOfConsul, Observations, type Place } from '../../../bench/drills/clients/observations.ts';
import { SharedKeys } from '../../../bench/drills/clients/shared-keys.ts';
import { Watched } from '../../../bench/drills/clients/watched.ts';
import { must } from '../../../src/kernel/assert.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { SourceCluster } from '../../support/source-cluster.ts';
import { describeNeeding } from '../../support/tools.ts';

describeNeeding(['go'], 'the clients that share keys and locks', () =>
  describeRealConsul('ask no more of Grapevine than Consul gives them', () => {
    const seen = new Observations();
    let cluster: SourceCluster;
    afterAll(async () => {
      await seen.stop();
      await cluster?.stop();
    });

    test('also while its leader is killed, and while it stands still', async () => {
      cluster = await SourceCluster.start(3);
      const { servers } = cluster;
      const places = servers.map(({ name, client }): Place => ({
        name,
        client,
        kind: 'server',
        region: 'eu',
      }));
      const shared = new SharedKeys(seen, () => places);
      await shared.start(must(places[0]), 20);
      await shared.untilRounds(30);
      expect(await Watched.replaceLargeList(seen, must(places[0]), must(places[1]))).toBe(true);

      const killed = (await cluster.leader()).agent;
      await killed.kill();
      await killed.restart();
      await cluster.untilLed();
      await shared.untilRounds();

      const { pid } = (await cluster.leader()).agent;
      process.kill(pid, 'SIGSTOP');
      await sleep(5000);
      process.kill(pid, 'SIGCONT');
      await shared.untilRounds();

      await seen.stop();
      seen.allowElections(electionsOfConsul(servers.map(({ agent }) => agent.output()).join('')));
      const history = JSON.parse(await shared.history.check(buildChecker(killed.dataDir))) as unknown[];
      expect([...seen.wrong, ...seen.lostLocks, ...seen.doubledLocks]).toEqual([]);
      expect(history.length).toBeGreaterThan(100);
    });
  }),
);
