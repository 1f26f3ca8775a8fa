import { generateKeyPairSync, randomUUID, sign } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FleetClient } from '../../support/fleet-client.ts';
import { startGateway, type GatewayProcess } from '../../support/gateway-process.ts';
import { until } from '../../support/until.ts';

let gateway: GatewayProcess;
let root: FleetClient;

beforeAll(async () => {
  const token = randomUUID();
  const acl = { enabled: true, default_policy: 'deny', tokens: { master: token, default: token } };
  gateway = await startGateway({ config: { acl } });
  root = new FleetClient(gateway.url, { token });
  await until(async () => (await root.put('/v1/kv/a', 'v')).text === 'true');
}, 60_000);

afterAll(async () => {
  root?.close();
  await gateway?.stop();
});

test('a token keeps its name and the spelling of its accessor ID, and is revoked under any spelling', async () => {
  const [AccessorID, SecretID] = [randomUUID().toUpperCase(), randomUUID()];
  const token = { Name: 'deploy', Policies: [{ Name: 'global-management' }] };
  const path = `/v1/acl/token/${AccessorID.toLowerCase()}`;
  const status = async (): Promise<number> =>
    (await fetch(`${gateway.url}/v1/kv/a`, { headers: { 'X-Consul-Token': SecretID } })).status;
  await root.json('/v1/acl/token', { ...token, AccessorID, SecretID });
  expect(await root.json(path)).toMatchObject({ ...token, AccessorID });
  await root.json(path, { ...token, Name: 'release' });
  expect(await root.json('/v1/acl/tokens')).toContainEqual(
    expect.objectContaining({ AccessorID, Name: 'release' }),
  );
  expect(await status()).toBe(200);
  await root.ask('DELETE', path);
  expect(await status()).toBe(403);
});

test("a login's token is named by the TokenNameFormat of its auth method", async () => {
  const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const TokenNameFormat = '${auth_method_name}-${value.who}';
  const Config = {
    JWTValidationPubKeys: [publicKey.export({ type: 'spki', format: 'pem' })],
    ClaimMappings: { sub: 'who' },
  };
  await root.json('/v1/acl/auth-method', { Name: 'ci', Type: 'jwt', TokenNameFormat, Config });
  await root.json('/v1/acl/binding-rule', { AuthMethod: 'ci', BindType: 'service', BindName: 'web' });
  expect(await root.json('/v1/acl/auth-method/ci')).toMatchObject({ TokenNameFormat });

  const signed = [{ alg: 'RS256' }, { sub: 'Job', iat: Math.floor(Date.now() / 1000) }]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.');
  const BearerToken = `${signed}.${sign('sha256', Buffer.from(signed), privateKey).toString('base64url')}`;
  const body = JSON.stringify({ AuthMethod: 'ci', BearerToken });
  const login = await fetch(`${gateway.url}/v1/acl/login`, { method: 'POST', body });
  expect(await login.json()).toMatchObject({ Name: 'ci-Job' });
});
