import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { buildChecker } from '../../../bench/drills/clients/history.ts';
import { electionsOfConsul, Observations, type Place } from '../../../bench/drills/clients/observations.ts';
import { SharedKeys } from '../../../bench/drills/clients/shared-keys.ts';
import { Watched } from '../../../bench/drills/clients/watched.ts';
import { legacyModeText } from '../../../bench/drills/cut/losses.ts';
import { must } from '../../../src/kernel/assert.ts';
import { describeOlderConsul, describeRealConsul } from '../../support/real-consul.ts';
import { SourceCluster } from '../../support/source-cluster.ts';
import { describeNeeding } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

const root = '5c1b7a52-3f0e-4c8e-9a55-0d5f4f1c2b11';

async function startCluster(count: number): Promise<SourceCluster> {
  const tokens = { master: root, agent_master: 'recovery', default: root, agent: root };
  const config = { acl: { enabled: true, default_policy: 'deny', tokens } };
  const cluster = await SourceCluster.start(count, { config, joinToken: 'recovery' });
  // Consul 1.8 starts with its legacy ACLs.
  for (const { client } of cluster.servers)
    await until(async () => (await client.get('/v1/acl/policies')).status === 200);
  return cluster;
}

describeNeeding(['go'], 'the clients that share keys, locks and tokens', () =>
  describeRealConsul('ask no more of Grapevine than Consul gives them', () => {
    const seen = new Observations();
    let cluster: SourceCluster;
    afterAll(async () => {
      await seen.stop();
      await cluster?.stop();
    });

    test('also while its leader is killed, and while it stands still', async () => {
      cluster = await startCluster(3);
      const { servers } = cluster;
      const places = servers.map(({ name, client }): Place => ({
        name,
        client,
        kind: 'server',
        region: 'eu',
      }));
      const shared = new SharedKeys(seen, () => places);
      await shared.start(must(places[0]), 20, root);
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

describeOlderConsul(
  'a follower of Consul that has started without a leader',
  () =>
    test('still refuses to create a token after the election, until it leaves its legacy mode', async () => {
      const cluster = await startCluster(5);
      try {
        const [early, late] = [cluster.servers.slice(0, 2), cluster.servers.slice(2)];
        for (const { agent } of cluster.servers) await agent.kill();
        const started = early.map(({ agent }) => agent.restart());
        for (const { client } of early)
          await until(() => client.get('/v1/status/leader').then(Boolean, () => false));
        // A follower checks its mode at doubling intervals: 12.75 s after its start, and then not before 25 s.
        await sleep(13_000);
        await Promise.all([...started, ...late.map(({ agent }) => agent.restart())]);
        const leader = await cluster.leader();
        const { client } = must(early.find((each) => each !== leader));
        const create = () => client.put('/v1/acl/token', '{}');

        expect((await client.put('/v1/kv/key', 'value')).text).toBe('true');
        expect(await create()).toMatchObject({ status: 500, text: legacyModeText });
        await until(async () => (await create()).status === 200);
      } finally {
        await cluster.stop();
      }
    }),
  '1.11',
);
