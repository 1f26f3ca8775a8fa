import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { GroupRow } from '../../../compat/fleet/fleet-json.ts';
import type { StatusBody } from '../../../migration/status.ts';
import { must } from '../../../src/kernel/assert.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { ServerCluster, type ClusterAgent } from '../../support/server-cluster.ts';
import { until } from '../../support/until.ts';

const base = '/v1/grapevine/migration';

/** Not from /v1/status/leader, which Consul serves during a migration. */
const groupAt = async (server: ClusterAgent | undefined): Promise<GroupRow | undefined> =>
  (await must(server).json<readonly GroupRow[]>('/v1/grapevine/groups'))[0];

describeRealConsul('a migration whose group has no leader', () => {
  let consul: RealConsul;
  let cluster: ServerCluster;
  let survivor: ClusterAgent | undefined;

  beforeAll(async () => {
    consul = await startRealConsul();
    cluster = await ServerCluster.start({ config: { migration: { source: consul.url } } });
  });
  afterAll(() => Promise.all([cluster?.close(), consul?.stop()]));

  test('takes a step that comes during an election, and refuses one if no leader is elected', async () => {
    let name: string | undefined;
    await until(async () => {
      const group = await groupAt(cluster.servers[0]);
      name = group?.Leader;
      return group?.FailureTolerance === 1 && name !== '';
    });
    const leader = must(cluster.servers.find((each) => each.name === name));
    const [asked, standby] = cluster.servers.filter((each) => each !== leader);
    survivor = asked;
    const order = JSON.stringify({ prefix: '', phase: 'mirror', dryRun: true });
    const step = () => must(asked).put(`${base}/step`, order);
    await until(async () => (await step()).status === 200);
    must(standby).signal('SIGSTOP');
    await leader.agent.kill();
    await until(async () => (await groupAt(asked))?.Leader === '');
    const waiting = step();
    await sleep(200);
    must(standby).signal('SIGCONT');
    expect(await waiting).toMatchObject({ status: 200, text: expect.stringContaining('"gates"') });

    await must(standby).agent.kill();
    await until(async () => (await groupAt(asked))?.Leader === '');
    expect(await step()).toMatchObject({ status: 409, text: expect.stringContaining('has no leader') });
  });

  test('names the failed servers in its status without calling them', async () => {
    const problems = async (): Promise<readonly (string | null)[]> => {
      const { gateways } = await must(survivor).json<StatusBody>(`${base}/status`);
      return gateways.filter(({ alive }) => !alive).map(({ problem }) => problem);
    };
    await until(async () => (await problems()).length > 0);
    expect(await problems()).toContainEqual(expect.stringMatching(/^\S+ has failed$/));
  });
});
