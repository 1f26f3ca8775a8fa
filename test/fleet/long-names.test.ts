import { afterEach, expect, test } from '@jest/globals';
import type { StepReport } from '../../migration/steps/step-coordinator.ts';
import { nameCharsMax } from '../../src/state/write-limits.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { FleetProcess } from '../support/fleet-process.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';
import { describeRealConsul, startRealConsul } from '../support/real-consul.ts';
import { releasedProgram } from '../support/released.ts';

const long = 'k'.repeat(70_000);
const service = JSON.stringify({ ID: long, Name: 'web' });
const stops: (() => unknown)[] = [];
afterEach(async () => {
  for (const stop of stops.splice(0).toReversed()) await stop();
});

async function start(plan: Parameters<typeof FleetProcess.start>[0]): Promise<FleetProcess> {
  const fleet = await FleetProcess.start(plan);
  stops.push(() => fleet.close());
  return fleet;
}

async function expectWritable(clients: readonly FleetClient[]): Promise<void> {
  for (const [n, writer] of clients.entries()) {
    await writer.putKey('ordinary', `${n}`);
    for (const reader of clients) expect((await reader.key('ordinary', 'consistent'))?.value).toBe(`${n}`);
  }
}

test('every server of a group and a light agent refuse a name that is too long, and go on', async () => {
  const fleet = await start({ regions: ['eu', 'eu', 'eu'], isGroup: true });
  await fleet.untilTogether();
  const agent = await startLightAgent([fleet.gateway('g1').agent.url]);
  const host = new FleetClient(agent.url);
  stops.push(
    () => agent.stop(),
    () => host.close(),
  );
  const clients = [...fleet.gateways, host];
  const external = (Service: object): string => JSON.stringify({ Node: 'n', Address: '127.0.0.9', Service });
  const requests = {
    [`/v1/kv/${long}`]: 'v',
    '/v1/txn': JSON.stringify([{ KV: { Verb: 'set', Key: 'first' } }, { KV: { Verb: 'set', Key: long } }]),
    '/v1/catalog/register': external({ Service: long, ID: 'web' }),
    '/v1/agent/service/register': service,
    '/v1/agent/check/register': JSON.stringify({ Name: long, TTL: '1m' }),
  };
  for (const client of clients) {
    for (const [path, body] of Object.entries(requests)) {
      const { status, text } = await client.put(path, body);
      expect([path.slice(0, 30), status, text]).toEqual([
        path.slice(0, 30),
        413,
        expect.stringContaining('65000 characters'),
      ]);
    }
    expect([await client.key('first'), await client.json('/v1/agent/services')]).toEqual([undefined, {}]);
    await client.putKey('k'.repeat(nameCharsMax), 'v');
    expect((await client.put('/v1/catalog/register', external({ Service: 's'.repeat(2000) }))).status).toBe(
      200,
    );
  }
  await expectWritable(clients);
});

test('a fleet in which release 0.9 has stored such names recovers by its upgrade, and has lost no write', async () => {
  const fleet = await start({ regions: ['eu', 'eu'], program: releasedProgram() });
  const [owner, other] = [fleet.gateway('g1'), fleet.gateway('g2')];
  await owner.putKey(long, 'long');
  await owner.putKey('later', 'kept');
  expect((await other.put('/v1/agent/service/register', service)).status).toBe(200);
  for (const gateway of fleet.gateways) {
    await gateway.terminate();
    await gateway.restart({ program: gatewayCommand() });
  }
  await other.untilKey(long, 'long');
  await expectWritable(fleet.gateways);
  expect((await other.key('later'))?.value).toBe('kept');
  expect(await owner.json('/v1/catalog/service/web?consistent')).toMatchObject([{ ServiceID: long }]);
  expect((await other.ask('DELETE', `/v1/kv/${long}`)).text).toBe('true');
  expect((await other.put(`/v1/agent/service/deregister/${long}`)).status).toBe(200);
  expect(await owner.key(long)).toBeUndefined();
});

describeRealConsul('a migration', () => {
  test('lists entries with such names as not copied, and cuts over once they are deleted', async () => {
    const consul = await startRealConsul();
    const there = new FleetClient(consul.url);
    stops.push(
      () => consul.stop(),
      () => there.close(),
    );
    await there.putKey('app/small', 'v');
    await there.putKey(`app/${long}`, 'v');
    const entry = { Node: 'n', Address: '127.0.0.9' };
    await there.json('/v1/catalog/register', { ...entry, Service: { ID: long, Service: 'web' } });
    const fleet = await start({
      regions: ['eu', 'eu'],
      config: { migration: { source: consul.url, limits: { lag: '30s', hold: '10s' } } },
    });
    const gateway = fleet.gateway('g1');
    const skip = [
      'rollback-rehearsed',
      ...[
        'window',
        'sweep',
        'staleness',
        'non-transient',
        'sessions',
        'tail-lag',
        'bypass-writes',
        'persistent',
        'access',
        'dropped',
      ].map((name) => `report-${name}`),
    ];
    const step = (phase: string, kind = 'kv'): Promise<void> =>
      fleet.until(`the step to ${phase}`, async () => {
        const order = { kind, prefix: '', phase, skip, reason: 'a test is short' };
        const { result, message } = await gateway.json<StepReport>('/v1/grapevine/migration/step', order);
        if (result === 'done') return true;
        throw new Error(message);
      });
    const status = async (): Promise<string> => (await gateway.cli('migrate', 'status')).stdout;

    await step('mirror', 'catalog');
    for (const phase of ['mirror', 'dual', 'shadow']) await step(phase);
    // As Consul does, the gateways accept such a key while Consul owns it.
    await gateway.putKey(`app/${long}2`, 'dual');
    expect((await gateway.key(`app/${long}2`))?.value).toBe('dual');
    const named = [
      /2 keys at Consul cannot be copied: "app\/k+…" \(its name has more than 65000/,
      /service "n\/k+…" \(its name has more/,
    ];
    await fleet.until('all three are named', async () => {
      const text = (await status()).replaceAll(/\s+/g, ' ');
      if (named.every((each) => each.test(text))) return true;
      throw new Error(text);
    });
    expect((await status()).length).toBeLessThan(10_000);

    await there.ask('DELETE', `/v1/kv/app/${long}`);
    await gateway.ask('DELETE', `/v1/kv/app/${long}2`);
    await there.json('/v1/catalog/deregister', { Node: 'n' });
    for (const phase of ['local-reads', 'cutover']) await step(phase);
    expect(await fleet.gateway('g2').json('/v1/kv/app/?keys&consistent')).toEqual(['app/small']);
    await expectWritable(fleet.gateways);
  });
});
