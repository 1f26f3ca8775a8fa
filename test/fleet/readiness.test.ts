import { Resolver } from 'node:dns/promises';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { type FleetGateway, FleetProcess } from '../support/fleet-process.ts';

const testMsMax = 120_000;
const unknownSession = '00000000-0000-4000-8000-000000000001';

describe('a new gateway', () => {
  let fleet: FleetProcess;
  let founder: FleetGateway;
  let late: FleetGateway;
  beforeAll(async () => {
    fleet = await FleetProcess.start({ detectsFailures: true, regions: ['eu'] });
    founder = fleet.gateway('g1');
    await founder.putKey('app/config', 'value');
    founder.pause();
    late = await fleet.add({ name: 'g2', region: 'eu' });
  }, testMsMax);
  afterAll(() => fleet?.close(), testMsMax);

  test.each([
    'kv/app/config',
    'kv/app/?recurse&stale',
    'kv/?keys',
    'catalog/nodes',
    'catalog/services?cached',
    'catalog/node/g1',
    'health/service/web?stale',
    'health/state/any',
    'session/list',
    'query',
    'query/web/execute',
    'coordinate/nodes',
    'snapshot',
    'internal/ui/services',
  ])('refuses GET /v1/%s until it has the data', async (path) => {
    const { status, text } = await late.get(`/v1/${path}`);
    expect([status, text]).toEqual([
      500,
      expect.stringMatching(/^No cluster leader: .*does not have the data/),
    ]);
  });

  test('refuses transactions, renewals and DNS, and is not ready', async () => {
    const txn = JSON.stringify([{ KV: { Verb: 'get-tree', Key: 'app/' } }]);
    expect((await late.put('/v1/txn', txn)).status).toBe(500);
    expect((await late.put(`/v1/session/renew/${unknownSession}`)).status).toBe(500);
    expect((await late.get('/v1/grapevine/ready')).status).toBe(503);
    const resolver = new Resolver();
    resolver.setServers([`127.0.0.1:${late.agent.ports.dns}`]);
    await expect(resolver.resolve4('consul.service.consul')).rejects.toMatchObject({ code: 'ESERVFAIL' });
  });

  test.each([
    'agent/self',
    'agent/members',
    'agent/metrics',
    'status/leader',
    'grapevine/status',
    'health/node/g2',
  ])('answers GET /v1/%s, which is about itself', async (path) =>
    expect((await late.get(`/v1/${path}`)).status).toBe(200),
  );

  test(
    'answers with all keys from the moment when it stops refusing',
    async () => {
      founder.resume();
      expect((await late.untilAnswer('/v1/kv/app/config', ({ status }) => status !== 500)).status).toBe(200);
      expect((await late.key('app/config'))?.value).toBe('value');
      expect((await late.get('/v1/grapevine/ready')).status).toBe(200);
    },
    testMsMax,
  );

  test(
    'renews and destroys sessions that another gateway has just created',
    async () => {
      for (let i = 0; i < 20; i++) {
        const { ID: id } = await founder.json<{ ID: string }>('/v1/session/create', { TTL: '60s' });
        if (i % 2 === 0) expect((await late.put(`/v1/session/renew/${id}`)).status).toBe(200);
        expect((await late.put(`/v1/session/destroy/${id}`)).text).toBe('true');
        expect((await founder.put(`/v1/session/renew/${id}`)).status).toBe(404);
      }
      expect((await late.put(`/v1/session/renew/${unknownSession}`)).status).toBe(404);
    },
    testMsMax,
  );

  test(
    'stays ready for stale reads when it is restarted alone, and logs a refused renewal as no defect',
    async () => {
      const { ID: id } = await founder.json<{ ID: string }>('/v1/session/create', { TTL: '60s' });
      expect((await late.put(`/v1/session/renew/${id}`)).status).toBe(200);
      await founder.kill();
      await late.untilAnswer('/v1/health/state/critical', ({ text }) => text.includes('g1'));
      expect((await late.put(`/v1/session/renew/${id}`)).status).toBe(500);
      expect(late.agent.output()).not.toContain('defect');
      await late.kill();
      await late.restart();
      expect((await late.get('/v1/grapevine/ready')).status).toBe(200);
      expect((await late.key('app/config', 'stale'))?.value).toBe('value');
      expect((await late.get('/v1/kv/app/config')).text).toContain('No cluster leader');
    },
    testMsMax,
  );
});
