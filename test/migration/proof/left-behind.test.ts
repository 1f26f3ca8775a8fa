import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Gate } from '../../../migration/gates/gates.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { copiedValueBytesMax } from '../../../migration/consul/rules/uncopied-keys.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { type FleetGateway, FleetProcess } from '../../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { putByTxn } from '../support.ts';
import type { StatusBody } from '../../../migration/status.ts';
import { mostGates } from '../../support/skips.ts';

const base = '/v1/grapevine/migration';
const limits = { kv_max_value_size: 2 * copiedValueBytesMax };
const large = 'l'.repeat(700_000);
const tooLarge = 'x'.repeat(copiedValueBytesMax + 1);
const oddName = 'app/odd\uFFFDname';
const short = { skip: mostGates, reason: 'a test is short' };
const skip = { ...short, skip: [...mostGates, 'all-keys-copied'] };

describeRealConsul('what a migration leaves at Consul', () => {
  let consul: RealConsul;
  let there: FleetClient;
  let fleet: FleetProcess;
  let gateway: FleetGateway;

  const ask = (prefix: string, phase: Phase, more: object = {}): Promise<StepReport> =>
    gateway.json<StepReport>(`${base}/step`, { prefix, phase, ...more });
  const walk = async (prefix: string, phases: readonly Phase[], more: object = {}): Promise<void> => {
    for (const phase of phases) {
      await fleet.until(`${prefix} -> ${phase}`, async () => {
        const { result, message } = await ask(prefix, phase, more);
        if (result === 'done') return true;
        throw new Error(message);
      });
    }
  };
  const gate = async (
    name: string,
    prefix: string,
    phase: Phase,
    more: object = {},
  ): Promise<Gate | undefined> =>
    (await ask(prefix, phase, { dryRun: true, ...more })).gates.find((each) => each.name === name);
  const migrate = async (...args: readonly string[]): Promise<string> =>
    (await gateway.cli('migrate', ...args)).stdout;
  const lengthAt = async (side: FleetClient, key: string): Promise<number | undefined> =>
    (await side.key(key))?.value.length;

  beforeAll(async () => {
    consul = await startRealConsul({ config: { limits, connect: { enabled: true } } });
    there = new FleetClient(consul.url);
    await there.putKey('app/small', 'v');
    await there.putKey('app/large', large);
    await putByTxn(consul.url, { [oddName]: 'odd' });
    fleet = await FleetProcess.start({
      regions: ['eu'],
      config: { limits, migration: { source: consul.url, limits: { lag: '30s', hold: '10s' } } },
    });
    gateway = fleet.gateway('g1');
  });
  afterAll(async () => {
    there.close();
    await fleet.close();
    await consul.stop();
  });

  test('keys that cannot be copied are named, block steps until the gate is skipped, and survive a cutover and a rollback', async () => {
    await there.putKey('app/grown', 'small at first');
    await walk('app/', ['mirror', 'dual', 'shadow']);
    await there.putKey('app/grown', tooLarge);
    await fleet.until('both keys are named', async () =>
      /2 keys at Consul cannot be copied/.test(
        (await gate('all-keys-copied', 'app/', 'local-reads'))?.detail ?? '',
      ),
    );
    expect(await migrate('status')).toMatch(
      /TROUBLE: .*"app\/grown" \(its value is larger than 16 MiB\).*2 of 4 copied/s,
    );
    expect(await ask('app/', 'local-reads', short)).toMatchObject({
      result: 'blocked',
      message: expect.stringContaining('not green: all-keys-copied'),
    });

    await walk('app/', ['local-reads', 'cutover'], skip);
    expect(await lengthAt(gateway, 'app/large')).toBe(large.length);
    await gateway.putKey('app/large', `${large}!`);
    await fleet.until('reverse replication has compared all keys', async () => {
      const { state, detail = '' } = (await gate('all-keys-copied', 'app/', 'final')) ?? {};
      return state === 'red' && detail.includes('2 keys');
    });
    await walk('app/', ['local-reads']);
    expect(await lengthAt(there, 'app/large')).toBe(large.length + 1);
    expect(await lengthAt(there, 'app/grown')).toBe(tooLarge.length);
    expect(await there.json<string[]>('/v1/kv/app/odd?keys')).toEqual([oddName]);
    await there.ask('DELETE', '/v1/kv/app/grown');
  });

  test('the plan and the gates of the catalog name the mesh and the servers', async () => {
    const kind = { kind: 'catalog' };
    await walk('', ['mirror', 'dual', 'shadow', 'local-reads'], kind);
    expect(await gate('no-service-mesh', '', 'cutover', kind)).toMatchObject({
      state: 'green',
      detail: 'Consul has no service mesh',
    });
    const Service = {
      Service: 'web-proxy',
      Kind: 'connect-proxy',
      Port: 1,
      Proxy: { DestinationServiceName: 'web' },
    };
    await there.json('/v1/catalog/register', { Node: 'n', Address: '127.0.0.9', Service });
    await there.json('/v1/config', { Kind: 'service-defaults', Name: 'web', Protocol: 'http' });
    const intention = { SourceName: 'web', DestinationName: 'db', SourceType: 'consul', Action: 'deny' };
    expect((await there.ask('POST', '/v1/connect/intentions', JSON.stringify(intention))).status).toBe(200);
    const named =
      /sidecars and mesh gateways \("web-proxy"\), intentions \("web -> db"\), config entries \("service-defaults\/web"\)/;
    expect(await gate('no-service-mesh', '', 'cutover', kind)).toMatchObject({
      state: 'red',
      detail: expect.stringMatching(named),
    });
    const plan = await migrate('plan');
    expect(plan).toMatch(named);
    expect(plan).toContain(`Consul's servers "${consul.nodeName}" stay in the catalog`);
  });

  test.each([
    ['mirror', ['mirror']],
    ['cutover', ['dual', 'shadow', 'local-reads', 'cutover']],
  ] as const)('a rehearsal leaves no rule behind while all keys are in %s', async (_, phases) => {
    await walk('', phases, short);
    for (const round of [1, 2])
      expect([round, await migrate('rehearse')]).toEqual([round, expect.stringContaining('Went well')]);
    const { rules } = await gateway.json<StatusBody>(`${base}/status`);
    expect(rules.map(({ prefix }) => prefix)).not.toContain('_gw/rehearsal/');
  });
});
