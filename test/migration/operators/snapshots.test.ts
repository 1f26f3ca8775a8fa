import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FleetProcess } from '../../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';

describeRealConsul('at a gateway whose source decides everything', () => {
  let consul: RealConsul;
  let fleet: FleetProcess;

  beforeAll(async () => {
    consul = await startRealConsul();
    fleet = await FleetProcess.start({ regions: ['eu'], config: { migration: { source: consul.url } } });
  });
  afterAll(async () => {
    await fleet?.close();
    await consul?.stop();
  });

  test('grapevine snapshot leaves the source alone', async () => {
    const gateway = fleet.gateway('g1');
    const file = join(fleet.place, 'archive');
    expect(await gateway.cli('snapshot', 'save', file)).toMatchObject({ code: 0 });
    await gateway.putKey('since', 'the archive');
    await gateway.cli('snapshot', 'restore', file);
    expect(await (await fetch(`${consul.url}/v1/kv/since?raw`)).text()).toBe('the archive');
  });

  test('Consul’s own request gets an archive that the source restores', async () => {
    const body = await (await fetch(`${fleet.gateway('g1').agent.url}/v1/snapshot`)).arrayBuffer();
    expect((await fetch(`${consul.url}/v1/snapshot`, { method: 'PUT', body })).status).toBe(200);
  });
});
