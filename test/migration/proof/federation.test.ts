import { Resolver } from 'node:dns/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Gate } from '../../../migration/gates/gates.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { FleetProcess, type FleetGateway } from '../../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { mostGates } from '../../support/skips.ts';

const base = '/v1/grapevine/migration';
const gateName = 'no-other-datacenters';
const limits = { lag: '30s', hold: '10s' };
const toCutover = ['mirror', 'dual', 'shadow', 'local-reads', 'cutover'] as const;

describeRealConsul('the migration of two federated datacenters', () => {
  const consuls: RealConsul[] = [];
  const fleets: FleetProcess[] = [];
  let far: FleetClient;
  let one: FleetGateway;

  const startFleet = async (datacenter: string, consul: RealConsul): Promise<FleetGateway> => {
    const config = { migration: { source: consul.url, token: 'root', limits } };
    const namePrefix = `${datacenter}-g`;
    const fleet = await FleetProcess.start({
      detectsFailures: true,
      regions: ['eu'],
      datacenter,
      namePrefix,
      encrypt: null,
      config,
    });
    fleets.push(fleet);
    return fleet.gateway(`${namePrefix}1`);
  };
  const until = (what: string, look: () => Promise<boolean>): Promise<void> => fleets[0]!.until(what, look);
  const step = async (gateway: FleetGateway, phase: Phase, kinds = ['kv', 'catalog']): Promise<void> => {
    for (const kind of kinds) {
      await until(`${kind} -> ${phase}`, async () => {
        const order = { kind, prefix: '', phase, skip: mostGates, reason: 'a test is short' };
        const { result, message } = await gateway.json<StepReport>(`${base}/step`, order);
        if (result === 'done' || result === 'waiting') return true;
        throw new Error(message);
      });
    }
  };
  const gateOf = async (phase: Phase): Promise<Gate | undefined> =>
    (await one.json<StepReport>(`${base}/step`, { prefix: '', phase, dryRun: true })).gates.find(
      ({ name }) => name === gateName,
    );
  const aclGate = async (): Promise<Gate | undefined> =>
    (await one.json<{ gates: Gate[] }>(`${base}/acl-check?token=root`)).gates.find(
      ({ name }) => name === gateName,
    );
  const expectReachable = async (phase: Phase): Promise<void> => {
    const resolver = new Resolver();
    resolver.setServers([`127.0.0.1:${one.agent.ports.dns}`]);
    await one.ask('PUT', '/v1/kv/written?dc=dc2', phase);
    expect({
      written: (await far.key('written'))?.value,
      datacenters: await one.json('/v1/catalog/datacenters'),
      dns: await resolver.resolve4('db.service.dc2.consul'),
      failover: (await one.json<{ Datacenter: string }>('/v1/query/db/execute')).Datacenter,
    }).toEqual({ written: phase, datacenters: ['dc1', 'dc2'], dns: ['127.0.0.9'], failover: 'dc2' });
  };

  beforeAll(async () => {
    const acl = { enabled: true, default_policy: 'allow', tokens: { master: 'root', replication: 'root' } };
    const start = async (datacenter: string): Promise<RealConsul> => {
      const join = consuls.map(({ ports }) => `127.0.0.1:${ports.serfWan}`);
      const config = { datacenter, primary_datacenter: 'dc1', acl, retry_join_wan: join };
      const consul = await startRealConsul({ config });
      consuls.push(consul);
      return consul;
    };
    const primary = await start('dc1');
    far = new FleetClient((await start('dc2')).url);
    const near = new FleetClient(primary.url);
    await near.untilAnswer('/v1/catalog/nodes?dc=dc2', ({ status }) => status === 200);
    await far.json('/v1/catalog/register', { Node: 'far', Address: '127.0.0.9', Service: { Service: 'db' } });
    const query = { Name: 'db', Service: { Service: 'db', Failover: { NearestN: 1 } } };
    await near.ask('POST', '/v1/query', JSON.stringify(query));
    near.close();
    one = await startFleet('dc1', primary);
  });
  afterAll(async () => {
    far.close();
    await Promise.all(fleets.map((fleet) => fleet.close()));
    await Promise.all(consuls.map((consul) => consul.stop()));
  });

  test("a datacenter that is still Consul's is reachable by HTTP, DNS and failover in every phase, and blocks the cutover", async () => {
    await expectReachable('passthrough');
    for (const phase of toCutover) {
      if (phase === 'local-reads') await one.json(`${base}/verify`, { prefix: '', kind: 'catalog' });
      if (phase === 'cutover') expect(await gateOf(phase)).toMatchObject({ state: 'red' });
      await step(one, phase);
      await expectReachable(phase);
    }
    await step(one, 'final', ['catalog']);
    await expectReachable('final');
    expect((await one.cli('migrate', 'plan')).stdout).toContain('Other datacenters:\n  dc2 has no gateways');
  });

  test('final and the import of ACLs wait for the cutover of the other one, whose Consul then gets no more writes', async () => {
    const two = await startFleet('dc2', consuls[1]!);
    await one.cli('join', '-wan', fleets[1]!.endpoint(two.name, 'wan'));
    const early = { state: 'red', detail: expect.stringContaining('dc2 is in passthrough') };
    await until('dc2 has joined', async () => (await gateOf('final'))?.detail.includes('is in') === true);
    expect([await gateOf('final'), await aclGate()]).toMatchObject([early, early]);

    for (const phase of toCutover) await step(two, phase);
    expect([await gateOf('final'), await aclGate()]).toMatchObject([{ state: 'green' }, { state: 'green' }]);

    await two.kill();
    await until(
      'dc2 is lost',
      async () => (await gateOf('final'))?.detail.includes('none is reachable') === true,
    );
    expect(await one.ask('PUT', '/v1/kv/stranded?dc=dc2', 'x')).toMatchObject({ status: 500 });
    expect(await far.key('stranded')).toBeUndefined();
  });

  test("a gateway that restarts during the cut sends nothing to that datacenter's Consul", async () => {
    await one.restart();
    await one.untilAnswer('/v1/catalog/nodes', ({ status }) => status === 200);
    const writes = {
      'kv/stranded?dc=dc2': {},
      'txn?dc=dc2': [{ KV: { Verb: 'set', Key: 'stranded' } }],
      'catalog/register': { Datacenter: 'dc2', Node: 'stranded', Address: '127.0.0.8' },
      'acl/token?dc=dc2&token=root': {},
    };
    for (const [path, body] of Object.entries(writes))
      expect([path, (await one.put(`/v1/${path}`, JSON.stringify(body))).status]).toEqual([path, 500]);
    expect(await one.json('/v1/query/db/execute')).toMatchObject({ Nodes: [] });
    const resolver = new Resolver();
    resolver.setServers([`127.0.0.1:${one.agent.ports.dns}`]);
    await expect(resolver.resolve4('db.service.dc2.consul')).rejects.toThrow('ESERVFAIL');
  });

  test('a datacenter that has rolled back and removed its gateways is reached through Consul again', async () => {
    const two = fleets[1]!.gateway('dc2-g1');
    await two.restart();
    await one.cli('join', '-wan', fleets[1]!.endpoint(two.name, 'wan'));
    await step(two, 'local-reads');
    expect(await two.cli('leave')).toMatchObject({ code: 0 });
    await one.restart();
    await one.untilAnswer('/v1/catalog/nodes', ({ status }) => status === 200);
    await expectReachable('local-reads');
  });
});
