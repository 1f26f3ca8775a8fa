import { afterAll, expect, test } from '@jest/globals';
import { FleetProcess } from '../support/fleet-process.ts';

let fleet: FleetProcess;
afterAll(() => fleet?.close());

test('a site that began with one server shows one voter until its third server makes a group', async () => {
  fleet = await FleetProcess.start({ regions: ['eu', 'eu'], config: { grapevine: { auto_group: true } } });
  const [g1, g2] = [fleet.gateway('g1'), fleet.gateway('g2')];
  expect(await g1.cli('zone', 'delegate', 'alone/', 'g2')).toMatchObject({ code: 0 });
  expect(await g2.json('/v1/status/peers')).toEqual([`127.0.0.1:${g1.agent.ports.server}`]);

  await fleet.add({ name: 'g3', region: 'eu' });
  await g2.untilAnswer('/v1/status/peers', ({ text }) => (JSON.parse(text) as unknown[]).length === 3);
  expect(await g2.json('/v1/grapevine/zones')).toMatchObject([
    { Prefix: '', Standbys: 2 },
    { Prefix: 'alone/', Standbys: 0 },
  ]);

  // The command of the manual finds that group.
  expect(await g2.cli('group', 'create', '-region=eu')).toMatchObject({ code: 0 });
  expect(await g2.json('/v1/grapevine/groups')).toMatchObject([{ Name: 'eu' }]);
}, 120_000);
