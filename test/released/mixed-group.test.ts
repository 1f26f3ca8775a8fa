import { afterAll, expect, test } from '@jest/globals';
import { FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { releasedProgram } from '../support/released.ts';

let fleet: FleetProcess;
afterAll(() => fleet?.close());

test('an upgraded server forms a group with two of the last release, which then outlives it', async () => {
  fleet = await FleetProcess.start({
    regions: ['eu', 'eu', 'eu'],
    program: releasedProgram(),
    config: { grapevine: { auto_group: true } },
  });
  const [g1, g2, g3] = [fleet.gateway('g1'), fleet.gateway('g2'), fleet.gateway('g3')];
  const session = async (): Promise<string> =>
    (await g3.json<{ ID: string }>('/v1/session/create', { NodeChecks: [] })).ID;
  const acquire = async (id: string): Promise<string> =>
    (await g3.ask('PUT', `/v1/kv/leader?acquire=${id}`, id)).text.trim();
  const holder = await session();
  expect(await acquire(holder)).toBe('true');

  await g1.terminate();
  await g1.restart({ program: gatewayCommand() });
  await g2.untilAnswer('/v1/grapevine/zones?confirm=', ({ text }) => /"Standbys": ?2/.test(text));
  await fleet.until(
    'the group takes a write',
    async () => (await g1.ask('PUT', '/v1/kv/order', 'paid')).status === 200,
  );
  await g1.kill();

  await g2.untilAnswer('/v1/kv/order?consistent&raw', ({ text }) => text === 'paid');
  await g3.untilAnswer('/v1/kv/leader?consistent&raw', ({ text }) => text === holder);
  expect(await acquire(await session())).toBe('false');
  expect(await g2.json('/v1/grapevine/status')).toMatchObject({ Conflicts: 0, Quarantined: 0 });
}, 240_000);
