import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { consulIndexMax } from '../../../migration/consul/rules/consul-index.ts';
import type { StatusBody } from '../../../migration/status.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { type FleetGateway, FleetProcess } from '../../support/fleet-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { SessionCheckConsul } from '../../support/session-check-consul.ts';
import { mostGates } from '../../support/skips.ts';

const base = '/v1/grapevine/migration';
const ofNode = { Node: 'db-1', CheckID: 'of-node', Name: 'of-node', Type: 'session', Status: 'critical' };

interface Check {
  readonly Name: string;
  readonly Status: string;
  readonly Output: string;
  readonly ModifyIndex: number;
}

describeRealConsul('what follows a session in the catalog, in local-reads', () => {
  let consul: RealConsul;
  let newer: SessionCheckConsul;
  let source: FleetClient;
  let fleet: FleetProcess;
  let gateway: FleetGateway;

  const create = async (at: FleetClient, Name: string, Node = 'db-1'): Promise<string> =>
    (await at.json<{ ID: string }>('/v1/session/create', { Node, Name, NodeChecks: [] })).ID;
  const destroy = (at: FleetClient, id: string): Promise<unknown> => at.json(`/v1/session/destroy/${id}`, {});
  const check = async (at: FleetClient, name: string, query = ''): Promise<Check | undefined> =>
    (await at.json<Check[]>(`/v1/health/node/db-1${query}`)).find(({ Name }) => Name === name);
  const isOfGateway = (shown: Check | undefined): boolean => (shown?.ModifyIndex ?? 0) > consulIndexMax;
  const untilCopyHas = (name: string, output: string): Promise<unknown> =>
    fleet.until(`the copy has "${output}"`, async () => {
      const shown = await check(gateway, name, '?stale');
      return isOfGateway(shown) && shown?.Output === output;
    });
  const restores = async (): Promise<number | undefined> =>
    (await gateway.json<StatusBody>(`${base}/status`)).source?.timeline;
  const asksConsul = async (): Promise<boolean> => {
    const before = newer.readsOfClients;
    await gateway.get('/v1/health/node/db-1?pretty');
    return newer.readsOfClients > before;
  };
  const untilCopyServes = (): Promise<unknown> =>
    fleet.until('the copy serves without asking Consul', async () => !(await asksConsul()));
  const stepToLocalReads = async (kind: string): Promise<void> => {
    for (const phase of ['mirror', 'dual', 'shadow', 'local-reads']) {
      await fleet.until(`${kind} is in ${phase}`, async () => {
        const step = { prefix: '', kind, phase, skip: mostGates, reason: 'a test is short' };
        const { result, message } = await gateway.json<StepReport>(`${base}/step`, step);
        if (result === 'done') return true;
        throw new Error(message);
      });
    }
  };

  beforeAll(async () => {
    consul = await startRealConsul();
    newer = new SessionCheckConsul(consul.url);
    const url = await newer.open();
    source = new FleetClient(url);
    await source.json('/v1/catalog/register', { Node: 'plain', Address: '192.0.2.2' });
    await source.json('/v1/catalog/register', {
      Node: 'db-1',
      Address: '192.0.2.1',
      Service: { Service: 'db' },
      Checks: [ofNode, { Name: 'of-service', ServiceID: 'db', Type: 'session', Status: 'critical' }],
    });
    fleet = await FleetProcess.start({ regions: ['eu'], config: { migration: { source: url } } });
    gateway = fleet.gateway('g1');
    await stepToLocalReads('catalog');
  });
  afterAll(async () => {
    source.close();
    await fleet.close();
    newer.close();
    await consul.stop();
  });

  test.each(['of-node', 'of-service'])(
    'the check %s is copied each time that Consul changes it without a new index',
    async (name) => {
      const before = await check(source, name);
      const first = await create(source, name);
      await untilCopyHas(name, `Session '${first}' in force`);
      const second = await create(source, name);
      await untilCopyHas(name, `Session '${second}' in force`);
      await destroy(source, first);
      await destroy(source, second);
      await untilCopyHas(name, `Session '${second}' is invalid`);
      expect((await check(source, name))?.ModifyIndex).toBe(before?.ModifyIndex);
      expect(await restores()).toBe(0);
    },
  );

  test('such a check is not stored again when another check changes, or its service is registered as it was', async () => {
    const indexes = async (): Promise<unknown> =>
      (await gateway.json<Check[]>('/v1/health/node/db-1?stale')).map(({ ModifyIndex }) => ModifyIndex);
    const before = await indexes();
    for (const Status of ['critical', 'passing']) {
      const Check = { Name: 'other', Status, Output: Status };
      await source.json('/v1/catalog/register', { Node: 'plain', SkipNodeUpdate: true, Check });
      await fleet.until('the other check is copied', async () => {
        const [other] = await gateway.json<Check[]>('/v1/health/node/plain?stale');
        return isOfGateway(other) && other?.Status === Status;
      });
    }
    expect(await indexes()).toEqual(before);
    const Service = { Service: 'db' };
    await gateway.json('/v1/catalog/register', { Node: 'db-1', SkipNodeUpdate: true, Service });
    expect(await indexes()).toEqual(before);
  });

  test("a compare-and-set of such a check succeeds with the gateway's index, unless it was registered since", async () => {
    const set = async (shown: Check | undefined, Notes: string): Promise<number> => {
      const operations = [
        { Check: { Verb: 'cas', Check: { ...ofNode, ModifyIndex: shown?.ModifyIndex, Notes } } },
      ];
      return (await gateway.put('/v1/txn', JSON.stringify(operations))).status;
    };
    const first = await check(gateway, 'of-node', '?stale');
    expect([isOfGateway(first), await set(first, 'one')]).toEqual([true, 200]);
    const second = await check(gateway, 'of-node', '?stale');
    await gateway.json(`${base}/pause`, { reason: 'test' });
    const Check = { ...ofNode, Notes: 'two' };
    await source.json('/v1/catalog/register', { Node: 'db-1', SkipNodeUpdate: true, Check });
    const status = await set(second, 'three');
    await gateway.json(`${base}/resume`, {});
    expect([isOfGateway(second), status]).toEqual([true, 409]);
  });

  test('a session is destroyed although its client leaves while Consul is slow to name its node', async () => {
    const id = await create(gateway, 'leaver', 'plain');
    const info = (): Promise<readonly object[]> => source.json(`/v1/session/info/${id}`);
    expect(await info()).toHaveLength(1);
    const [asked, left] = [Promise.withResolvers<void>(), new AbortController()];
    newer.before = async (url) => {
      if (!url.startsWith(`/v1/session/info/${id}?consistent`)) return;
      asked.resolve();
      await new Promise(() => undefined);
    };
    const sent = gateway.put(`/v1/session/destroy/${id}`, '', left.signal).catch(() => undefined);
    await asked.promise;
    left.abort();
    await sent;
    await fleet.until('the session has ended', async () => (await info()).length === 0);
  });

  describe.each(['without', 'with'])('%s twins of sessions, and while replication is late', (twins) => {
    beforeAll(() => (twins === 'with' ? stepToLocalReads('kv') : undefined));

    /** Runs `change` while the copy serves default reads, and cannot follow Consul. */
    const unreplicated = async <T>(change: () => Promise<T>): Promise<T> => {
      await gateway.json(`${base}/resume`, {});
      await untilCopyServes();
      await gateway.json(`${base}/pause`, { reason: 'test' });
      return change();
    };
    afterAll(() => gateway.json(`${base}/resume`, {}));

    test("a default read shows what a client's own session has done to a check", async () => {
      const id = await unreplicated(() => create(gateway, 'of-service'));
      expect((await check(gateway, 'of-service'))?.Status).toBe('passing');
      const next = await unreplicated(() => create(gateway, 'of-service'));
      expect((await check(gateway, 'of-service'))?.Output).toBe(`Session '${next}' in force`);
      await destroy(gateway, next);
      await unreplicated(() => destroy(gateway, id));
      expect((await check(gateway, 'of-service'))?.Status).toBe('critical');
    });

    test('a default read lacks the prepared query of a session that the client has destroyed', async () => {
      const Session = await create(gateway, 'querier', 'plain');
      const query = JSON.stringify({ Name: 'bound', Session, Service: { Service: 'db' } });
      expect((await gateway.ask('POST', '/v1/query', query)).status).toBe(200);
      await unreplicated(() => destroy(gateway, Session));
      expect(await gateway.json('/v1/query')).toEqual([]);
    });

    test.each([
      ['register', { SkipNodeUpdate: true, Check: { Name: 'up', Status: 'critical' } }],
      ['deregister', { CheckID: 'up' }],
    ])(
      'a default read lacks the prepared query of a session that ends because the client has sent /v1/catalog/%s',
      async (action, body) => {
        const Check = { Name: 'up', Status: 'passing' };
        await gateway.json('/v1/catalog/register', { Node: 'plain', SkipNodeUpdate: true, Check });
        const session = { Node: 'plain', NodeChecks: ['up'] };
        const { ID: Session } = await gateway.json<{ ID: string }>('/v1/session/create', session);
        const query = JSON.stringify({ Name: 'bound', Session, Service: { Service: 'db' } });
        expect((await gateway.ask('POST', '/v1/query', query)).status).toBe(200);
        await unreplicated(() => gateway.json(`/v1/catalog/${action}`, { Node: 'plain', ...body }));
        expect(await gateway.json('/v1/query')).toEqual([]);
      },
    );

    test('a session that nothing follows sends no read to Consul', async () => {
      await unreplicated(async () => destroy(gateway, await create(gateway, 'job', 'plain')));
      expect(await asksConsul()).toBe(false);
    });
  });

  test("a deregistration sends no read to Consul for the prepared query of another node's session", async () => {
    const Session = await create(gateway, 'querier');
    const query = JSON.stringify({ Name: 'elsewhere', Session, Service: { Service: 'db' } });
    expect((await gateway.ask('POST', '/v1/query', query)).status).toBe(200);
    await untilCopyServes();
    await gateway.json('/v1/catalog/deregister', { Node: 'plain', CheckID: 'other' });
    expect(await asksConsul()).toBe(false);
  });

  test('a comparison of everything finds no difference and no restored Consul', async () => {
    await untilCopyHas('of-service', (await check(source, 'of-service'))?.Output ?? '');
    const { code, stdout } = await gateway.cli('migrate', 'verify', '-kind=catalog');
    expect([code, stdout]).toEqual([0, expect.stringMatching(/^(\d+) of \1 entries/)]);
    expect(await restores()).toBe(0);
  });
});
