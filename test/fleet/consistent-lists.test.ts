import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AgentProcess } from '../support/agent-process.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { skipMostGates } from '../support/skips.ts';

describeRealConsul('a consistent list over Consul and the gateways', () => {
  let consul: AgentProcess;
  let fleet: FleetProcess;

  beforeAll(async () => {
    consul = await startRealConsul();
    await fetch(`${consul.url}/v1/kv/app/there`, { method: 'PUT', body: '1' });
    fleet = await FleetProcess.start({
      detectsFailures: true,
      regions: ['eu', 'us'],
      links: { delayMs: () => 1 },
      config: { migration: { source: consul.url }, performance: { rpc_hold_timeout: '2s' } },
    });
    for (const phase of ['mirror', 'dual', 'shadow', 'local-reads', 'cutover']) {
      await fleet.until(phase, async () => {
        const order = ['phase', 'app/moved/', phase, ...skipMostGates, '-reason', 'a test is short'];
        const { code, stdout, stderr } = await fleet.gateway('g1').cli('migrate', ...order);
        if (code === 0 || `${stdout}${stderr}`.includes(`is in phase ${phase}`)) return true;
        throw new Error(stdout + stderr);
      });
    }
  }, 180_000);
  afterAll(() => Promise.all([fleet?.close(), consul?.stop()]), 60_000);

  test('is refused while the owner is cut off, and then shows what it wrote meanwhile', async () => {
    const [owner, other] = [fleet.gateway('g1'), fleet.gateway('g2')];
    await owner.putKey('app/moved/early', '1');
    await other.untilKey('app/moved/early', '1');
    fleet.links!.cut('g1', 'g2');
    await owner.putKey('app/moved/late', '1');
    expect(await other.json('/v1/kv/app/?keys')).toEqual(['app/moved/early', 'app/there']);
    let answer = await other.get('/v1/kv/app/?keys&consistent');
    expect([answer.status, answer.text]).toEqual([500, expect.stringContaining('No cluster leader')]);

    fleet.links!.heal('g1', 'g2');
    await fleet.until('the list is answered', async () => {
      answer = await other.get('/v1/kv/app/?keys&consistent');
      return answer.status === 200;
    });
    expect(JSON.parse(answer.text)).toEqual(['app/moved/early', 'app/moved/late', 'app/there']);
  }, 120_000);
});
