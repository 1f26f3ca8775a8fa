import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { FleetProcess } from '../support/fleet-process.ts';

// These tests share their processes, and each goes on from the one before.
describe('a new owner that stands still, and has not failed yet', () => {
  let fleet: FleetProcess;
  beforeAll(async () => {
    const config = { performance: { rpc_hold_timeout: '3s' }, gossip_lan: { suspicion_mult: 64 } };
    fleet = await FleetProcess.start({ regions: ['eu', 'eu'], config });
    fleet.gateway('g2').pause();
    await fleet.gateway('g1').putKey('app/x', 'acknowledged');
  });
  afterAll(() => fleet?.close());

  test.each([[['app/']], [['-external-nodes', '']], [['']]])('fails `zone delegate` of %j', async (words) => {
    expect(await fleet.gateway('g1').cli('zone', 'delegate', '-wait=1ms', ...words, 'g2')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('g2 owns the zone now, but does not serve it yet'),
    });
  });

  test("keeps the earlier owner from leaving, also by Consul's own request", async () => {
    const g1 = fleet.gateway('g1');
    const refusal = expect.stringContaining('may have the only copy of some writes');
    expect(await Promise.all([g1.cli('leave'), g1.put('/v1/agent/leave', '')])).toMatchObject([
      { code: 1, stderr: refusal },
      { status: 409, text: refusal },
    ]);
  });

  test('has every write once `leave` succeeds', async () => {
    const [g1, g2] = [fleet.gateway('g1'), fleet.gateway('g2')];
    g2.resume();
    await fleet.until('g1 may leave', async () => (await g1.put('/v1/agent/leave', '')).status === 200);
    await g1.kill();
    await g2.putKey('app/y', 'later');
    expect((await g2.key('app/x'))?.value).toBe('acknowledged');
  });
});
