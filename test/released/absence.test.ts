import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { type FleetGateway, FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { releasedProgram } from '../support/released.ts';
import { SkippedTime } from '../support/skipped-time.ts';

const place = mkdtempSync(join(tmpdir(), 'grapevine-test-absence-'));
let fleet: FleetProcess;
afterAll(async () => {
  await fleet?.close();
  rmSync(place, { recursive: true, force: true });
}, 60_000);

test('a gateway of the last release and one of today, which have both collected alone, keep all writes and deletions', async () => {
  const time = new SkippedTime(place);
  const env = ['env', ...Object.entries(time.env).map((pair) => pair.join('='))];
  const config = { performance: { leave_drain_time: '100ms' } };
  fleet = await FleetProcess.start({ regions: ['eu'], config, program: [...env, ...gatewayCommand()] });
  const old = await fleet.add({
    name: 'g2',
    region: 'us',
    program: [...env, ...releasedProgram()],
  });
  await fleet.untilTogether();
  await fleet.delegate('g2/', 'g2');
  const { gateways } = fleet;
  const keys = async (gateway: FleetGateway): Promise<string> =>
    (await gateway.json<string[]>('/v1/kv/g?keys&stale')).join();
  const skipUntil = (what: string, holds: (gateway: FleetGateway) => Promise<boolean>): Promise<void> =>
    fleet.until(what, async () => {
      time.skip(20 * 60_000);
      await delay(1000);
      return (await Promise.all(gateways.map(holds))).every(Boolean);
    });
  for (const each of gateways) await each.putKey(`${each.name}/deleted`, 'x');
  for (const each of gateways) for (const { name } of gateways) await each.untilKey(`${name}/deleted`, 'x');

  const { Index } = await old.json<{ Index: number }>('/v1/grapevine/status');
  await old.ask('PUT', '/v1/agent/leave');
  await old.agent.exited();
  await old.restart({ retryJoin: false });
  for (const each of gateways) {
    await each.putKey(`${each.name}/written`, 'x');
    await each.ask('DELETE', `/v1/kv/${each.name}/deleted`);
  }
  // A stream cannot resume from before a collected tombstone.
  await skipUntil('both have collected', async ({ agent }) => {
    const { status, body } = await fetch(`${agent.url}/v1/kv/?recurse&stream&stale&index=${Index}`);
    await body?.cancel();
    return status === 410;
  });

  expect((await old.ask('PUT', `/v1/agent/join/${fleet.endpoint('g1')}`)).status).toBe(200);
  const expected = 'g1/written,g2/written';
  for (const each of gateways)
    await fleet.until(`${each.name} has caught up`, async () => (await keys(each)) === expected);
  const endMs = time.ms + 3_600_000;
  await skipUntil('an hour of audits has passed', () => Promise.resolve(time.ms >= endMs));
  expect(await Promise.all(gateways.map(keys))).toEqual([expected, expected]);
}, 300_000);
