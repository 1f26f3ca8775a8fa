import { afterAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../../support/reference/fleet.ts';

describeRealConsul('a federation with a group and a light agent in each datacenter', () => {
  let consul: ReferenceFleet;
  let fleet: ReferenceFleet;
  afterAll(async () => {
    await fleet?.close();
    await consul?.close();
  }, 120_000);

  test('is migrated, and then survives the loss of a server in the other datacenter', async () => {
    consul = await ReferenceFleet.start({ system: 'consul', layout: 'two datacenters', hosts: ['eu', 'us'] });
    const [near, far] = [consul.machine('web-1'), consul.machine('web-2')];
    await eventually(async () => (await near.api.put('/v1/kv/before?dc=dc2', 'kept')).text === 'true');
    fleet = await ReferenceFleet.start({ source: consul, layout: 'two datacenters' });
    const firstOf = ({ servers }: ReferenceFleet, name: string) =>
      must(servers.find(({ datacenter }) => datacenter === name));
    const inBoth = (...args: string[]): Promise<unknown> =>
      Promise.all(['dc1', 'dc2'].map((name) => fleet.run(['migrate', ...args], firstOf(fleet, name))));

    await inBoth('run', '-to=local-reads');
    await Promise.all([fleet.swap(near), fleet.swap(far)]);
    await inBoth('run', '-to=cutover', '-evidence=2s', '-yes');
    for (const name of ['dc1', 'dc2'])
      await fleet.run(
        ['migrate', 'finish', '-yes', `-from=${firstOf(consul, name).url}`],
        firstOf(fleet, name),
      );
    await Promise.all([...consul.servers, firstOf(fleet, 'dc2')].map((server) => server.kill()));

    await eventually(async () => (await near.api.put('/v1/kv/after?dc=dc2', 'new')).text === 'true');
    expect((await near.api.get('/v1/kv/before?raw&dc=dc2')).text).toBe('kept');
    await eventually(async () => (await far.api.get('/v1/kv/after?raw')).text === 'new');
    expect((await near.api.get('/v1/health/service/web?passing&stale&dc=dc2')).text).toContain('"web-2"');
    expect((await far.api.get('/v1/health/service/web?passing&dc=dc1')).text).toContain('"web-1"');
  }, 600_000);
});
