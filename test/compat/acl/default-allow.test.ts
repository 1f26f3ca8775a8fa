import { randomBytes, randomUUID } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { routeTable } from '../../../compat/routes/table.ts';
import type { AgentProcess } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { startLightAgent } from '../../support/light-agent-process.ts';
import { until } from '../../support/until.ts';

const [root, ofQuery, reader, noRules] = [randomUUID(), randomUUID(), randomUUID(), randomUUID()];
const gossipKey = randomBytes(32).toString('base64');
const deleted = 'a-deleted-password';
const acl = { enabled: true, default_policy: 'allow' };

let gateway: AgentProcess;
let host: AgentProcess;

async function ask(
  { url }: AgentProcess,
  token: string,
  method: string,
  path: string,
  body?: object,
): Promise<{ status: number; text: string }> {
  const response = await fetch(url + path, {
    method,
    headers: { 'X-Consul-Token': token },
    ...(body && { body: JSON.stringify(body) }),
  });
  return { status: response.status, text: await response.text() };
}

beforeAll(async () => {
  const tokens = { initial_management: root, agent: root };
  gateway = await startGateway({
    config: { encrypt: gossipKey, acl: { ...acl, tokens }, grapevine: { history: { enabled: true } } },
  });
  host = await startLightAgent([gateway.url], { config: { acl } });
  const client = new FleetClient(gateway.url, { token: root });
  await until(
    async () =>
      (await client.put('/v1/acl/policy', '{"Name":"keys","Rules":"keyring = \\"read\\""}')).status === 200,
  );
  await client.json('/v1/acl/token', { SecretID: reader, Policies: [{ Name: 'keys' }] });
  for (const SecretID of [ofQuery, noRules]) await client.json('/v1/acl/token', { SecretID });
  await client.ask(
    'POST',
    '/v1/query',
    JSON.stringify({ Name: 'a', Token: ofQuery, Service: { Service: 'a' } }),
  );
  await client.put('/v1/kv/a', deleted);
  await client.ask('DELETE', '/v1/kv/a');
  await until(async () => (await client.get('/v1/grapevine/history/kv/a')).text.includes(btoa(deleted)));
  client.close();
});

afterAll(() => Promise.all([host.stop(), gateway.stop()]));

test('with default_policy = "allow", no read without a token shows the gossip key, a token or a deleted value', async () => {
  const secrets = [gossipKey, root, ofQuery, reader, btoa(deleted)];
  const streams = ['/v1/agent/monitor', '/v1/agent/metrics/stream'];
  const paths = routeTable
    .filter(({ path, methods }) => 'GET' in methods && !streams.includes(path))
    .flatMap(({ path }) => (path.endsWith('/') ? [`${path}a`, `${path}?recurse`] : [path]));
  expect(paths.length).toBeGreaterThan(100);
  const shows = async (token: string): Promise<readonly string[]> => {
    const answers = await Promise.all(paths.map((path) => ask(gateway, token, 'GET', path)));
    return paths.filter((_, i) => secrets.some((secret) => answers[i]?.text.includes(secret)));
  };
  expect(await shows('')).toEqual([]);
  expect(await shows(root)).toEqual(
    expect.arrayContaining([
      '/v1/operator/keyring',
      '/v1/grapevine/history/kv/a',
      '/v1/query',
      '/v1/acl/tokens',
    ]),
  );
});

test.each([
  ['GET', '/v1/operator/keyring'],
  ['POST', '/v1/operator/keyring'],
  ['PUT', '/v1/operator/keyring'],
  ['DELETE', '/v1/operator/keyring'],
  ['GET', '/v1/grapevine/history/kv/a'],
  ['DELETE', '/v1/grapevine/history/kv/a?recurse'],
])('%s %s needs a rule and says so, also through a light agent', async (method, path) => {
  const body = method === 'GET' ? undefined : { Key: gossipKey };
  for (const agent of [gateway, host])
    for (const token of ['', noRules])
      expect(await ask(agent, token, method, path, body)).toMatchObject({
        status: 403,
        text: expect.stringMatching(/^Permission denied: .* The policy "allow" does not open this endpoint/),
      });
});

test('a rule for the keyring opens as much as it says', async () => {
  expect((await ask(host, reader, 'GET', '/v1/operator/keyring')).text).toContain(gossipKey);
  const install = (token: string) => ask(gateway, token, 'POST', '/v1/operator/keyring', { Key: gossipKey });
  expect([(await install(reader)).status, (await install(root)).status]).toEqual([403, 200]);
});

test('builtin/global-read-only gets no gossip key, although its verdict for the keyring is that of Consul', async () => {
  const SecretID = randomUUID();
  await ask(gateway, root, 'PUT', '/v1/acl/token', {
    SecretID,
    Policies: [{ Name: 'builtin/global-read-only' }],
  });
  for (const agent of [gateway, host])
    expect(await ask(agent, SecretID, 'GET', '/v1/operator/keyring')).toMatchObject({
      status: 403,
      text: expect.stringContaining('opens the secrets of all tokens'),
    });
  const question = [{ Resource: 'keyring', Access: 'read' }];
  expect((await ask(gateway, SecretID, 'POST', '/v1/internal/acl/authorize', question)).text).toContain(
    '"Allow":true',
  );
});
