import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { GroupRow } from '../../../compat/fleet/fleet-json.ts';
import type { StatusBody } from '../../../migration/status.ts';
import { must } from '../../../src/kernel/assert.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';
import { FleetProcess, type FleetGateway } from '../../support/fleet-process.ts';

const base = '/v1/grapevine/migration';

/** Not from /v1/status/leader, which Consul serves during a migration. */
const groupAt = async (server: FleetGateway | undefined): Promise<GroupRow | undefined> =>
  (await must(server).json<readonly GroupRow[]>('/v1/grapevine/groups'))[0];

describeRealConsul('a migration whose group has no leader', () => {
  let consul: RealConsul;
  let cluster: FleetProcess;

  beforeAll(async () => {
    consul = await startRealConsul();
    cluster = await FleetProcess.start({
      isGroup: true,
      namePrefix: 's',
      regions: ['dc1', 'dc1', 'dc1'],
      config: { migration: { source: consul.url } },
    });
  });
  afterAll(() => Promise.all([cluster?.close(), consul?.stop()]));

  test('takes a step that comes during an election, and refuses one if no leader is elected', async () => {
    let name: string | undefined;
    await cluster.until('the group has formed', async () => {
      const group = await groupAt(cluster.gateways[0]);
      name = group?.Leader;
      return group?.FailureTolerance === 1 && name !== '';
    });
    const leader = must(cluster.gateways.find((each) => each.name === name));
    const [asked, standby] = cluster.gateways.filter((each) => each !== leader);
    const order = JSON.stringify({ prefix: '', phase: 'mirror', dryRun: true });
    const step = () => must(asked).put(`${base}/step`, order);
    await until(async () => (await step()).status === 200);
    must(standby).pause();
    await leader.kill();
    await until(async () => (await groupAt(asked))?.Leader === '');
    const waiting = step();
    await sleep(200);
    must(standby).resume();
    expect(await waiting).toMatchObject({ status: 200, text: expect.stringContaining('"gates"') });

    await must(standby).kill();
    await until(async () => (await groupAt(asked))?.Leader === '');
    expect(await step()).toMatchObject({ status: 409, text: expect.stringContaining('has no leader') });

    // The status names the failed servers without calling them.
    const problems = async (): Promise<readonly (string | null)[]> => {
      const { gateways } = await must(asked).json<StatusBody>(`${base}/status`);
      return gateways.filter(({ alive }) => !alive).map(({ problem }) => problem);
    };
    await until(async () => (await problems()).length > 0);
    expect(await problems()).toContainEqual(expect.stringMatching(/^\S+ has failed$/));
  });
});
