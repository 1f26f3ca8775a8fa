import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { runCommand, type AgentProcess } from '../../support/agent-process.ts';
import { gatewayCommand, startGateway } from '../../support/gateway-process.ts';

// What a token for one service and one node can neither change nor see, at a running gateway.

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
const web = '22222222-aaaa-4bbb-8ccc-222222222222';
const unknown = '99999999-aaaa-4bbb-8ccc-222222222222';
const otherId = '33333333-aaaa-4bbb-8ccc-222222222222';
const filtered = 'x-consul-results-filtered-by-acls';

let gateway: AgentProcess;

async function ask(token: string, request: string, body?: unknown, { url } = gateway) {
  const [method = '', path = ''] = request.split(' ');
  const headers = token === '' ? {} : { 'X-Consul-Token': token };
  const response = await fetch(`${url}/v1/${path}`, {
    method,
    headers,
    body: body === undefined ? null : JSON.stringify(body),
  });
  return { status: response.status, text: await response.text(), headers: response.headers };
}

async function put(path: string, body: object): Promise<void> {
  expect(await ask(master, `PUT ${path}`, body)).toMatchObject({ status: 200 });
}

beforeAll(async () => {
  const tokens = { initial_management: master, default: master };
  gateway = await startGateway({ config: { acl: { enabled: true, default_policy: 'deny', tokens } } });
  const Rules =
    'service "web" { policy = "write" } service "db" { policy = "read" } node "mine" { policy = "write" }';
  await put('acl/policy', { Name: 'web', Rules });
  await put('acl/token', { SecretID: web, Policies: [{ Name: 'web' }] });
  await put('agent/service/register', { Name: 'web', Tags: ['hidden'] });
  await put('agent/service/register', { Name: 'db', Check: { TTL: '1h' } });
  await put('agent/check/register', { Name: 'disk', TTL: '1h' });
  await put('catalog/register', {
    Node: 'mine',
    Address: '127.0.0.8',
    Service: { Service: 'web', Tags: ['shown'] },
  });
  const Checks = [
    { CheckID: 'of-db', ServiceID: 'db' },
    { CheckID: 'of-node' },
    { CheckID: 'named-web', ServiceName: 'web' },
  ];
  const other = { ID: otherId, Node: 'other', Address: '127.0.0.9', NodeMeta: { rack: 'r' } };
  await put('catalog/register', { ...other, Service: { Service: 'db' }, Checks });
  await put('catalog/register', { ...other, Service: { Service: 'web', Tags: ['hidden'] } });
  await put('event/fire/deploy', {});
  await ask(master, 'POST query', { Name: 'web', Service: { Service: 'web', IgnoreCheckIDs: ['disk'] } });
}, 90_000);
afterAll(() => gateway.stop(), 60_000);

const proxyFor = (name: string) => ({
  ID: 'p',
  Kind: 'connect-proxy',
  Port: 1,
  Proxy: { DestinationServiceName: name },
});
const onOther = (more: object) => ({ Node: 'other', SkipNodeUpdate: true, ...more });
const ofWeb = (CheckID: string) => ({ Node: 'other', CheckID, ServiceID: 'web', ServiceName: 'web' });
const [onDb, onNode] = [`'service:write' on "db"`, `'node:write' on`];

describe('a write needs the permission on what it replaces or refers to', () => {
  test.each<[string, object, string]>([
    ['agent/check/register', { ID: 'service:db', Name: 'x', ServiceID: 'web', TTL: '1h' }, onDb],
    ['agent/check/register', { ID: 'SERVICE:DB', Name: 'x', ServiceID: 'web', TTL: '1h' }, onDb],
    ['agent/check/register', { Name: 'disk', ServiceID: 'web', TTL: '1h' }, onNode],
    ['agent/service/register', { Name: 'web', ID: 'db' }, onDb],
    ['agent/service/register', { Name: 'web', Check: { CheckID: 'service:db', TTL: '1h' } }, onDb],
    ['agent/service/register', { Name: 'web', Checks: [{ CheckID: 'disk', TTL: '1h' }] }, onNode],
    ['agent/service/register', { Name: 'web', ...proxyFor('db') }, onDb],
    ['catalog/register', onOther({ Service: { Service: 'web', ID: 'db' } }), onDb],
    ['catalog/register', onOther({ Service: { Service: 'web', ...proxyFor('db') } }), onDb],
    ['catalog/register', onOther({ Check: ofWeb('of-db') }), onDb],
    ['catalog/register', onOther({ Checks: [ofWeb('of-node')] }), onNode],
    ['catalog/register', { Node: 'mine', ID: otherId, Address: '127.0.0.8' }, onNode],
    ['catalog/deregister', { Node: 'other', CheckID: 'named-web' }, onNode],
  ])('%s %j', async (path, body, lacked) => {
    expect(await ask(web, `PUT ${path}`, body)).toMatchObject({
      status: 403,
      text: expect.stringContaining(lacked),
    });
  });

  const operations: [string, object, string][] = [
    ['Node', { Node: { Node: 'mine', ID: otherId, Address: '127.0.0.8' } }, onNode],
    ['Service', { Node: 'other', Service: { ID: 'db', Service: 'web' } }, onDb],
    ['Service', { Node: 'other', Service: { Service: 'web', ...proxyFor('db') } }, onDb],
    ['Check', { Check: ofWeb('of-db') }, onDb],
    ['Check', { Check: ofWeb('of-node') }, onNode],
    ['Check', { Check: { ...ofWeb('new'), ServiceID: 'db' } }, onDb],
  ];
  test.each(operations)('a transaction on %s %j, with every verb', async (kind, operation, lacked) => {
    const all = ['set', 'cas', 'delete', 'delete-cas'].map((Verb) => ({ [kind]: { Verb, ...operation } }));
    const { Errors } = JSON.parse((await ask(web, 'PUT txn', all)).text) as { Errors: unknown };
    expect(Errors).toEqual(all.map((_, OpIndex) => ({ OpIndex, What: expect.stringContaining(lacked) })));
  });

  test.each<[string, object]>([
    ['agent/check/register', { ID: 'own', Name: 'x', ServiceID: 'web', TTL: '1h' }],
    ['agent/service/register', { Name: 'web', ...proxyFor('web') }],
    ['catalog/register', onOther({ Service: { Service: 'web', ...proxyFor('web') }, Check: ofWeb('own') })],
    ['txn', [{ Check: { Verb: 'set', Check: ofWeb('own-too') } }]],
  ])('but %s %j writes and replaces what is its own', async (path, body) => {
    expect((await ask(web, `PUT ${path}`, body)).status).toBe(200);
    expect((await ask(web, `PUT ${path}`, body)).status).toBe(200);
  });
});

describe('a read shows nothing that is hidden', () => {
  test.each([
    ['', '{"web":["shown"]}'],
    ['?filter=ServiceName!=x', '{"web":["shown"]}'],
    ['?filter=NodeMeta.rack==r', '{}'],
    ['?node-meta=rack:r', '{}'],
  ])('catalog/services%s leaves out the services of hidden nodes', async (query, shown) => {
    const { text, headers } = await ask(web, `GET catalog/services${query}`);
    expect([text, headers.get(filtered)]).toEqual([shown, 'true']);
  });

  test('token/self is never expanded with rules', async () => {
    expect((await ask(web, 'GET acl/token/self?expanded')).text).toBe(
      (await ask(web, 'GET acl/token/self')).text,
    );
  });

  test.each([
    ['event/list', 'true'],
    ['query/web/execute', 'true'],
    ['catalog/nodes?node-meta=rack:none', null],
    ['catalog/service/web?node-meta=rack:none', null],
    ['catalog/service/web?tag=shown', null],
    ['health/service/web?node-meta=rack:none', null],
    ['health/service/web?tag=shown', null],
  ])('%s says that it was filtered: %s', async (path, header) => {
    expect((await ask(web, `GET ${path}`)).headers.get(filtered)).toBe(header);
  });

  test.each([
    ['GET operator/keyring', 'keyring:read'],
    ['POST operator/keyring', 'keyring:write'],
    ['GET peerings', 'peering:read'],
    ['GET peering/a', 'peering:read'],
    ['GET exported-services', 'mesh:read'],
    ['GET config/service-defaults/secret', 'service:read'],
    ['DELETE config/service-defaults/db', 'service:write'],
    ['DELETE config/proxy-defaults/global', 'mesh:write'],
    ['GET internal/federation-states', 'operator:read'],
  ])('%s needs %s', async (request, permission) => {
    expect(await ask(web, request)).toMatchObject({ status: 403, text: expect.stringContaining(permission) });
  });
});

test.each([
  [unknown, 'GET acl/token/self'],
  [unknown, 'POST acl/logout'],
  [master, `GET acl/token/${unknown}`],
])('an unknown token is 403 with the text on which clients log in again: %s %s', async (token, request) => {
  expect(await ask(token, request)).toMatchObject({
    status: 403,
    text: expect.stringContaining('ACL not found'),
  });
});

test.each([
  { ExpirationTTL: '720h' },
  { ExpirationTTL: '87600h' },
  { ExpirationTime: '2200-01-01T00:00:00Z' },
])('a token may last longer than a day: %j', async (life) => {
  const { SecretID } = JSON.parse((await ask(master, 'PUT acl/token', life)).text) as { SecretID: string };
  expect((await ask(SecretID, 'GET acl/token/self')).status).toBe(200);
});

test.each(['primary_datacenter', 'acl_datacenter'])(
  'a gateway whose %s is another datacenter cannot be bootstrapped',
  async (key) => {
    const secondary = await startGateway({
      config: { datacenter: 'dc2', [key]: 'dc1', acl: { enabled: true } },
    });
    try {
      for (const query of ['', '?dc=dc2']) {
        const refusal = await ask('', `PUT acl/bootstrap${query}`, { BootstrapSecret: master }, secondary);
        expect(refusal).toMatchObject({ status: 500, text: expect.stringContaining('initial_management') });
      }
      expect((await ask(master, 'GET acl/tokens', undefined, secondary)).status).toBe(403);
    } finally {
      await secondary.stop();
    }
  },
  90_000,
);

test('status names a doubtful policy until it is corrected', async () => {
  const [node, ...before] = gatewayCommand();
  const env = { CONSUL_HTTP_ADDR: gateway.url, CONSUL_HTTP_TOKEN: master };
  const status = async (): Promise<string> => (await runCommand(node, [...before, 'status'], { env })).stdout;
  expect((await ask(master, 'GET grapevine/status')).text).toContain('"PolicyWarnings":[]');
  const { text } = await ask(master, 'PUT acl/policy', {
    Name: 'typo',
    Rules: 'keys "a" { policy = "deny" }',
  });
  expect(await status()).toContain('Note: policy "typo" may not mean what it says');
  await put(`acl/policy/${(JSON.parse(text) as { ID: string }).ID}`, { Name: 'typo' });
  expect(await status()).not.toContain('typo');
});
