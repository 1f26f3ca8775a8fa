import { describe, expect, test } from '@jest/globals';
import { canonicalCatalogValue } from '../../migration/consul/rules/canonical.ts';
import { mirrorDigest } from '../../migration/consul/rules/digest.ts';
import { bodyOf, httpClient } from './support/http.ts';
import { describeServers, serverUnderTest } from './support/servers.ts';

// Fields of the structures in Consul's Go client 1.35 that Consul 1.8.7 does not have.

const Locality = { Region: 'eu', Zone: 'a' };
const AI = { Role: 'mcp-server', MCPServer: { Path: '/mcp' } };
const Ports = [{ Name: 'http', Port: 80, Default: true }];
const node = { Node: 'n', Address: '127.0.0.1' };
const times = { Interval: '10s', Timeout: '1s', ExposedPort: 21_500 };

describe('the newest fields', () => {
  const http = httpClient(
    serverUnderTest('gateway', {
      primary_datacenter: 'first',
      locality: { region: 'eu', zone: 'a' },
      connect: { enabled: true },
      acl: { enabled: true, default_policy: 'allow', tokens: { initial_management: 'root' } },
      service: {
        name: 'configured',
        kind: 'connect-proxy',
        port: 1,
        locality: { region: 'us', zone: 'b' },
        proxy: {
          destination_service_name: 'web',
          transparent_proxy: { dialed_directly: true },
          access_logs: { json_format: '{}' },
          envoy_extensions: [{ name: 'x', arguments: { own_name: 1 } }],
        },
      },
    }),
  );
  const read = async (path: string): Promise<unknown> => bodyOf(await http.get(`/v1/${path}`));

  test('of a configured service are shown under the names that clients read', async () => {
    expect(await read('agent/service/configured')).toMatchObject({
      Locality: { Region: 'us', Zone: 'b' },
      Proxy: {
        TransparentProxy: { DialedDirectly: true },
        AccessLogs: { JSONFormat: '{}' },
        EnvoyExtensions: [{ Name: 'x', Arguments: { own_name: 1 } }],
      },
    });
  });

  test('of the agent tell its primary datacenter, and that it has ACLs', async () => {
    expect(await read('agent/self')).toMatchObject({
      Config: { PrimaryDatacenter: 'first' },
      Stats: { consul: { acl: 'enabled' } },
    });
  });

  test("of the agent's node have its configured locality", async () => {
    expect(await read('health/service/configured')).toMatchObject([{ Node: { Locality } }]);
  });

  test('list no root to a proxy, also where the configuration turns the mesh on', async () => {
    expect((await http.get('/v1/agent/connect/ca/roots')).status).toBe(500);
  });

  const Upstreams = [{ DestinationName: 'db', DestinationPort: 'sql', CentrallyConfigured: true }];
  const Proxy = { DestinationServiceName: 'web', LocalServicePorts: Ports, Upstreams };
  const proxy = { Kind: 'connect-proxy', Port: 1, Locality, AI, Proxy };
  const ways = {
    agent: (Name: string, fields: object) => http.put('/v1/agent/service/register', { Name, ...fields }),
    catalog: (Service: string, fields: object) =>
      http.put('/v1/catalog/register', { ...node, Service: { Service, ...fields } }),
    transaction: (Service: string, fields: object) =>
      http.put('/v1/txn', [
        { Node: { Verb: 'set', Node: node } },
        { Service: { Verb: 'set', Node: 'n', Service: { Service, ...fields } } },
      ]),
  };

  describe.each(Object.entries(ways))('of a service, by the %s', (name, register) => {
    test('are shown as they were sent', async () => {
      expect((await register(name, proxy)).status).toBe(200);
      expect(await read(`health/service/${name}`)).toMatchObject([{ Service: proxy }]);
    });

    test.each([
      [{ Port: 1, Ports }, 'cannot both be set'],
      [{ Ports: [{ Name: 'http', Port: 80 }] }, 'must be the default'],
      [{ Locality: { Region: 1 } }, 'cannot unmarshal number'],
      [{ Namespace: 'team' }, /unknown field "Namespace"|Consul Enterprise/],
      [{ PeerName: 'other' }, /unknown field "PeerName"|cluster peering/],
    ])('are refused with a reason: %j', async (fields, reason) => {
      expect((await register('refused', fields)).text).toMatch(reason);
      expect(await read('catalog/service/refused')).toEqual([]);
    });
  });

  test('of a proxy are hidden from a token that may not read its destination', async () => {
    await http.put('/v1/acl/policy?token=root', {
      Name: 'no-web',
      Rules: 'service "web" { policy = "deny" }',
    });
    const made = await http.put('/v1/acl/token?token=root', { Policies: [{ Name: 'no-web' }] });
    const { SecretID: token } = bodyOf(made) as { SecretID: string };
    expect(await read('catalog/connect/web')).not.toEqual([]);
    expect(await read(`catalog/connect/web?token=${token}`)).toEqual([]);
    expect((await http.get(`/v1/health/connect/web?token=${token}`)).status).toBe(403);
  });

  test('of a check are shown as they were sent', async () => {
    await http.put('/v1/catalog/register', { ...node, Check: { Name: 'c', ...times } });
    expect(await read('health/node/n')).toMatchObject([times]);
  });

  test("that name another cluster are not answered with this datacenter's instances", async () => {
    expect((await http.get('/v1/health/service/configured?peer=other')).status).toBe(501);
    const query = { Name: 'q', Service: { Service: 'web', SamenessGroup: 'all' } };
    const id = '00000000-0000-0000-0000-000000000001';
    expect((await http.put(`/v1/query/${id}`, query)).text).toContain('cluster peering');
  });
});

test.each([
  ['node', node, { Locality }],
  ['service', { ID: 'web' }, { AI }],
  ['check', { CheckID: 'c' }, times],
] as const)(
  'a %s is copied with its newest fields, under the digest of a stored copy without them',
  (kind, old, newest) => {
    expect(canonicalCatalogValue(kind, { ...old, ...newest })).toMatchObject(newest);
    expect(mirrorDigest.catalog(kind, { ...old, ...newest })).toBe(mirrorDigest.catalog(kind, old));
  },
);

describeServers('registered proxies', (server) => {
  const http = httpClient(server);

  test('are found by their destination, each with its checks, and end a wait', async () => {
    const register = (Service: string, fields: object): Promise<unknown> =>
      http.put('/v1/catalog/register', {
        ...node,
        Service: { Service, Port: 1, ...fields },
        Check: { Name: `of-${Service}`, ServiceID: Service },
      });
    const proxyOf = (name: string) => ({ Kind: 'connect-proxy', Proxy: { DestinationServiceName: name } });
    await register('web', { Connect: { Native: true } });
    await register('db-proxy', proxyOf('db'));
    const { index } = await http.get('/v1/health/connect/web');
    const waiting = http.get(`/v1/health/connect/web?index=${index}`);
    await register('web-proxy', proxyOf('web'));
    expect(bodyOf(await waiting)).toMatchObject(
      ['web', 'web-proxy'].map((ID) => ({ Service: { ID }, Checks: [{ Name: `of-${ID}` }] })),
    );
  });
});
