import { createSign, generateKeyPairSync } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { phases, type Phase } from '../../../src/state/migration/phases.ts';
import type { AgentProcess } from '../../support/agent-process.ts';
import { FleetProcess } from '../../support/fleet-process.ts';
import { startLightAgent } from '../../support/light-agent-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { mostGates } from '../../support/skips.ts';

jest.setTimeout(300_000);

const management = '5b3d5e1c-0000-4000-8000-00000000dddd';
const { privateKey, publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });

function jwt(): string {
  const part = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');
  const nowS = Math.floor(Date.now() / 1000);
  const text = `${part({ alg: 'RS256' })}.${part({ nbf: nowS - 60, exp: nowS + 600 })}`;
  return `${text}.${createSign('sha256').update(text).sign(privateKey).toString('base64url')}`;
}

/** A token from a login. Its role has a policy that allows `app/`. The role, policy and auth method have one name. */
type Granted = Readonly<Record<'secret' | 'accessor' | 'role' | 'policy' | 'name', string>>;
type Request = readonly [method: string, path: string, body?: object | undefined, token?: string];

const revocations: [string, (of: Granted) => Request][] = [
  ['the token is deleted', ({ accessor }) => ['DELETE', `acl/token/${accessor}`]],
  ['the token loses its role', ({ accessor }) => ['PUT', `acl/token/${accessor}`, { Local: true }]],
  ['the token logs out', ({ secret }) => ['POST', 'acl/logout', undefined, secret]],
  ['the role is deleted', ({ role }) => ['DELETE', `acl/role/${role}`]],
  ['the role loses its policy', ({ role, name }) => ['PUT', `acl/role/${role}`, { Name: name }]],
  ['the policy is deleted', ({ policy }) => ['DELETE', `acl/policy/${policy}`]],
  [
    'the policy is narrowed',
    ({ policy, name }) => ['PUT', `acl/policy/${policy}`, { Name: name, Rules: '' }],
  ],
  ['the auth method is deleted', ({ name }) => ['DELETE', `acl/auth-method/${name}`]],
];

async function send(
  url: string,
  ...[method, path, body, token = management]: Request
): Promise<[number, string]> {
  const headers = { 'X-Consul-Token': token };
  const response = await fetch(`${url}/v1/${path}`, { method, headers, body: JSON.stringify(body) });
  return [response.status, await response.text()];
}

describeRealConsul('a revocation through one gateway, while Consul has the ACLs', () => {
  let consul: RealConsul;
  let fleet: FleetProcess;
  let host: AgentProcess;
  let made = 0;

  beforeAll(async () => {
    const tokens = { agent: management, default: management };
    const acl = { enabled: true, default_policy: 'deny' };
    consul = await startRealConsul({
      config: { acl: { ...acl, tokens: { ...tokens, master: management } } },
    });
    await send(consul.url, 'PUT', 'kv/app/secret', {});
    const migration = { source: [consul.url], token: management };
    fleet = await FleetProcess.start({ regions: ['eu', 'eu'], config: { acl: { tokens }, migration } });
    host = await startLightAgent([fleet.gateway('g2').agent.url], { config: { acl: { ...acl, tokens } } });
  });
  afterAll(async () => {
    await host?.stop();
    await fleet?.close();
    await consul?.stop();
  });

  async function atFirst(...request: Request): Promise<Readonly<Record<string, string>>> {
    const [status, text] = await send(fleet.gateway('g1').agent.url, ...request);
    expect([status, text]).toEqual([200, text]);
    return JSON.parse(text) as Readonly<Record<string, string>>;
  }

  async function granted(): Promise<Granted> {
    const name = `app-${++made}`;
    const Rules = 'key_prefix "app/" { policy = "write" }';
    const policy = await atFirst('PUT', 'acl/policy', { Name: name, Rules });
    const role = await atFirst('PUT', 'acl/role', { Name: name, Policies: [{ Name: name }] });
    const Config = { JWTValidationPubKeys: [publicKey.export({ type: 'spki', format: 'pem' })] };
    await atFirst('PUT', 'acl/auth-method', { Name: name, Type: 'jwt', Config });
    await atFirst('PUT', 'acl/binding-rule', { AuthMethod: name, BindType: 'role', BindName: name });
    const token = await atFirst('POST', 'acl/login', { AuthMethod: name, BearerToken: jwt() });
    const [secret, accessor] = [must(token['SecretID']), must(token['AccessorID'])];
    return { name, secret, accessor, role: must(role['ID']), policy: must(policy['ID']) };
  }

  /** Of a read, a stale read and a write, at both gateways and at the light agent. */
  async function statuses({ secret }: Granted): Promise<ReadonlySet<number>> {
    const asked = [host, ...fleet.gateways.map(({ agent }) => agent)].flatMap(({ url }) => [
      send(url, 'GET', 'kv/app/secret', undefined, secret),
      send(url, 'GET', 'kv/app/secret?stale', undefined, secret),
      send(url, 'PUT', 'kv/app/written', {}, secret),
    ]);
    return new Set((await Promise.all(asked)).map(([status]) => status));
  }

  async function stepTo(phase: Phase): Promise<void> {
    for (const kind of ['catalog', 'kv']) {
      const step = { prefix: '', kind, phase, skip: mostGates, reason: 'a test' };
      await fleet.until(`${kind} is in ${phase}`, async () => {
        const [, text] = await send(fleet.gateway('g1').agent.url, 'PUT', 'grapevine/migration/step', step);
        return text.includes('"result":"done"') || text.includes('already in phase');
      });
    }
  }

  describe.each(phases)('in %s', (phase) => {
    beforeAll(() => (phase === 'passthrough' ? undefined : stepTo(phase)));

    test.each(revocations)('holds for the next request everywhere: %s', async (_, revocation) => {
      const token = await granted();
      expect(await statuses(token)).toEqual(new Set([200]));
      await atFirst(...revocation(token));
      expect(await statuses(token)).toEqual(new Set([403]));
    });
  });

  test('is acknowledged while the other gateway stalls, which refuses the token when it wakes', async () => {
    const token = await granted();
    expect(await statuses(token)).toEqual(new Set([200]));
    const { pid } = fleet.gateway('g2').agent;
    process.kill(pid, 'SIGSTOP');
    await atFirst('DELETE', `acl/token/${token.accessor}`).finally(() => process.kill(pid, 'SIGCONT'));
    expect(await statuses(token)).toEqual(new Set([403]));
  });
});
