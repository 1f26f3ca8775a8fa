import { generateKeyPairSync, sign } from 'node:crypto';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { AgentProcess } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { startGateway } from '../../support/gateway-process.ts';

// The bodies have the fields that Vault 2.0, `nomad setup consul` 1.11 and Terraform's provider 2.23 were seen to send.

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
const unset = { CreateIndex: 0, ModifyIndex: 0 };
const newEntry = { ID: '', Description: '', Hash: null, ...unset };
const newToken = { ...unset, AccessorID: '', SecretID: '', Local: false, CreateTime: '0001-01-01T00:00:00Z' };
const Policies = [{ ID: '', Name: 'app' }];

interface Token {
  readonly AccessorID: string;
  readonly SecretID: string;
}

const { privateKey, publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const keySet = JSON.stringify({ keys: [{ ...publicKey.export({ format: 'jwk' }), kid: 'one', use: 'sig' }] });
const nomad = createServer((_, response) => response.end(keySet));

let agent: AgentProcess;
let gateway: FleetClient;
beforeAll(async () => {
  await new Promise<void>((resolve) => void nomad.listen(0, '127.0.0.1', resolve));
  const acl = {
    enabled: true,
    default_policy: 'deny',
    tokens: { initial_management: master, default: master },
  };
  agent = await startGateway({ config: { acl } });
  gateway = new FleetClient(agent.url);
  const Rules = 'key_prefix "app/" { policy = "write" }';
  await gateway.json('/v1/acl/policy', { ...newEntry, Name: 'app', Rules, Datacenters: null });
}, 90_000);
afterAll(async () => {
  gateway?.close();
  await agent?.stop();
  await new Promise((resolve) => nomad.close(resolve));
}, 60_000);

/** The statuses of a write of a key, and of a registration of the service `web`. */
async function statusesOf({ SecretID }: Token): Promise<readonly number[]> {
  const key = await gateway.put(`/v1/kv/app/a?token=${SecretID}`, '1');
  const service = await gateway.put(`/v1/agent/service/register?token=${SecretID}`, '{"Name":"web"}');
  return [key.status, service.status];
}

test("a token of Vault's secrets engine works until its lease is revoked", async () => {
  const token = await gateway.json<Token>('/v1/acl/token', {
    ...newToken,
    Description: 'Vault app token 1',
    Policies,
    ServiceIdentities: [{ ServiceName: 'web', Datacenters: ['dc1'] }],
    NodeIdentities: [{ NodeName: 'n1', Datacenter: 'dc1' }],
  });
  expect(await statusesOf(token)).toEqual([200, 200]);
  expect((await gateway.ask('DELETE', `/v1/acl/token/${token.AccessorID}`)).text).toBe('true');
  expect(await statusesOf(token)).toEqual([403, 403]);
});

test("Nomad's services and tasks log in by its key set, and each gets its own permissions only", async () => {
  const AuthMethod = 'nomad-workloads';
  const claims = ['consul_namespace', 'nomad_namespace', 'nomad_service', 'nomad_task'];
  await gateway.json('/v1/acl/auth-method', {
    ...unset,
    Name: AuthMethod,
    Type: 'jwt',
    DisplayName: AuthMethod,
    TokenLocality: 'local',
    Config: {
      BoundAudiences: ['consul.io'],
      JWTSupportedAlgs: ['RS256'],
      ClaimMappings: Object.fromEntries(claims.map((name) => [name, name])),
      JWKSURL: `http://127.0.0.1:${(nomad.address() as AddressInfo).port}/.well-known/jwks.json`,
    },
  });
  for (const [Selector, BindType, BindName] of [
    ['"nomad_service" in value', 'service', `\${value.nomad_service}`],
    ['"nomad_service" not in value', 'role', `nomad-\${value.nomad_namespace}-tasks`],
  ]) {
    await gateway.json('/v1/acl/binding-rule', {
      ID: '',
      ...unset,
      AuthMethod,
      Selector,
      BindType,
      BindName,
    });
  }
  await gateway.json('/v1/acl/role', { ...newEntry, Name: 'nomad-default-tasks', Policies });
  const logIn = async (workload: object): Promise<Token> => {
    const payload = {
      aud: 'consul.io',
      iat: Math.floor(Date.now() / 1000),
      nomad_namespace: 'default',
      ...workload,
    };
    const text = [{ alg: 'RS256', kid: 'one' }, payload]
      .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
      .join('.');
    const BearerToken = `${text}.${sign('sha256', Buffer.from(text), privateKey).toString('base64url')}`;
    const answer = await gateway.ask('POST', '/v1/acl/login', JSON.stringify({ AuthMethod, BearerToken }));
    expect(answer.text).toContain('SecretID');
    return JSON.parse(answer.text) as Token;
  };
  expect(await statusesOf(await logIn({ nomad_service: 'web' }))).toEqual([403, 200]);
  expect(await statusesOf(await logIn({ nomad_task: 'server' }))).toEqual([200, 403]);
});

test('Terraform reads what it wrote, attaches a policy by writing that back, and learns what is gone', async () => {
  const TemplatedPolicies = [{ TemplateName: 'builtin/service', TemplateVariables: { Name: 'web' } }];
  const token = await gateway.json<Token>('/v1/acl/token?dc=dc1', {
    ...newToken,
    TemplatedPolicies,
    Local: true,
  });
  const path = `/v1/acl/token/${token.AccessorID}?dc=dc1`;
  const shown = {
    TemplateID: expect.any(String),
    TemplateName: 'builtin/service',
    TemplateVariables: { name: 'web' },
  };
  expect(await gateway.json(path)).toEqual({ ...token, TemplatedPolicies: [shown] });
  expect(await statusesOf(token)).toEqual([403, 200]);
  await gateway.json(path, { ...token, Policies });
  expect(await statusesOf(token)).toEqual([200, 200]);
  await gateway.ask('DELETE', path);
  expect((await gateway.get(path)).text).toContain('ACL not found');
});
