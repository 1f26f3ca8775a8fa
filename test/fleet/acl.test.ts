import { createSign, generateKeyPairSync } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { ask } from '../compat/dns/dns-client.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { FleetProcess, memberStatus, newKey } from '../support/fleet-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';

const { privateKey, publicKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });

function jwt(): string {
  const part = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');
  const text = `${part({ alg: 'RS256' })}.${part({ iat: Math.floor(Date.now() / 1000) })}`;
  return `${text}.${createSign('sha256').update(text).sign(privateKey).toString('base64url')}`;
}

const master = '11111111-aaaa-4bbb-8ccc-222222222222';
/** Requests without a token have all permissions, so that the support code works; tests name the tokens that they mean. */
const acl = {
  enabled: true,
  default_policy: 'deny',
  tokens: { initial_management: master, default: master },
};

interface Token {
  readonly AccessorID: string;
  readonly SecretID: string;
}

describe('a fleet with access control lists of its own', () => {
  let fleet: FleetProcess;
  beforeAll(async () => {
    fleet = await FleetProcess.start({ detectsFailures: true, regions: ['eu', 'us', 'ap'], config: { acl } });
    await fleet.gateway('g1').json('/v1/acl/policy', {
      Name: 'app',
      Rules: 'key_prefix "app/" { policy = "write" }',
    });
    const g1 = fleet.gateway('g1');
    await g1.json('/v1/acl/role', { Name: 'staff', Policies: [{ Name: 'app' }] });
    const pem = publicKey.export({ type: 'spki', format: 'pem' });
    await g1.json('/v1/acl/auth-method', {
      Name: 'idp',
      Type: 'jwt',
      Config: { JWTValidationPubKeys: [pem] },
    });
    await g1.json('/v1/acl/binding-rule', { AuthMethod: 'idp', BindType: 'role', BindName: 'staff' });
  }, 180_000);
  afterAll(() => fleet?.close(), 60_000);

  test('takes a token everywhere as soon as it was made anywhere', async () => {
    await fleet.gateway('g1').putKey('app/a', 'value');
    await Promise.all(fleet.gateways.map((gateway) => gateway.untilKey('app/a', 'value')));
    for (let i = 0; i < 20; i++) {
      const maker = fleet.gateways[i % 3];
      const made = await maker?.json<Token>('/v1/acl/token', { Policies: [{ Name: 'app' }] });
      const answers = await Promise.all(
        fleet.gateways.map((gateway) => gateway.get(`/v1/kv/app/a?raw&token=${made?.SecretID}`)),
      );
      expect(answers.map(({ text }) => text)).toEqual(['value', 'value', 'value']);
    }
  }, 60_000);

  test('refuses a revoked token everywhere', async () => {
    const { AccessorID, SecretID } = await fleet
      .gateway('g2')
      .json<Token>('/v1/acl/token', { Policies: [{ Name: 'app' }] });
    expect((await fleet.gateway('g3').get(`/v1/kv/app/a?token=${SecretID}`)).status).toBe(200);
    expect((await fleet.gateway('g1').ask('DELETE', `/v1/acl/token/${AccessorID}`)).text).toBe('true');
    await fleet.until('all refuse it', async () => {
      const answers = await Promise.all(
        fleet.gateways.map((gateway) => gateway.get(`/v1/kv/app/a?token=${SecretID}`)),
      );
      return answers.every(({ status, text }) => status === 403 && text === 'ACL not found');
    });
  }, 60_000);

  test('is bootstrapped once, whoever is asked', async () => {
    const answers = await Promise.all(fleet.gateways.map((gateway) => gateway.put('/v1/acl/bootstrap')));
    expect(new Set(answers.map(({ text }) => text)).size).toBe(1);
    expect(answers[0]?.text).toMatch(/^Permission denied: ACL bootstrap no longer allowed/);
  }, 60_000);

  test('goes on with known tokens where the owner of the lists is away, and says of others that nobody can tell', async () => {
    const { SecretID } = await fleet
      .gateway('g1')
      .json<Token>('/v1/acl/token', { Policies: [{ Name: 'app' }] });
    const g2 = fleet.gateway('g2');
    expect((await g2.get(`/v1/kv/app/a?token=${SecretID}`)).status).toBe(200);
    await fleet.gateway('g1').kill();
    expect((await g2.get(`/v1/kv/app/a?token=${SecretID}`)).status).toBe(200);
    const unknown = await g2.get('/v1/kv/app/a?token=aaaaaaaa-0000-4000-8000-000000000000');
    expect([unknown.status, unknown.text]).toEqual([500, expect.stringMatching(/^No cluster leader/)]);
    const write = await g2.put('/v1/acl/token', '{}');
    expect([write.status, write.text]).toEqual([500, expect.stringMatching(/^No cluster leader/)]);
    // A login needs the gateway that the client asks, and nobody else.
    const login = await g2.ask(
      'POST',
      '/v1/acl/login',
      JSON.stringify({ AuthMethod: 'idp', BearerToken: jwt() }),
    );
    const own = JSON.parse(login.text) as Token;
    await fleet.until('g3 takes it', async () => {
      const answer = await fleet.gateway('g3').get(`/v1/kv/app/a?token=${own.SecretID}`);
      return answer.status === 200;
    });
    await fleet.gateway('g1').restart();
    await fleet.untilTogether();
    // Revocation works without the gateway that made the token.
    await g2.kill();
    expect((await fleet.gateway('g1').ask('DELETE', `/v1/acl/token/${own.AccessorID}`)).text).toBe('true');
    await g2.restart();
    await fleet.untilTogether();
    await fleet.until('g2 refuses it', async () => {
      return (await g2.get(`/v1/kv/app/a?token=${own.SecretID}`)).status === 403;
    });
  }, 120_000);

  test('shows no secret in its logs', async () => {
    const tokens = await fleet.gateway('g1').json<Token[]>('/v1/acl/tokens');
    expect(tokens.length).toBeGreaterThan(10);
    for (const { agent } of fleet.gateways) {
      for (const { SecretID } of tokens) {
        if (SecretID !== 'anonymous') expect(agent.output()).not.toContain(SecretID);
      }
    }
  });
});

test('a login gets the role that another region bound a moment ago', async () => {
  const fleet = await FleetProcess.start({
    detectsFailures: true,
    regions: ['eu', 'us'],
    config: { acl },
    links: { delayMs: () => 50 },
  });
  try {
    const [g1, g2] = [fleet.gateway('g1'), fleet.gateway('g2')];
    const Config = { JWTValidationPubKeys: [publicKey.export({ type: 'spki', format: 'pem' })] };
    await g2.json('/v1/acl/auth-method', { Name: 'idp', Type: 'jwt', Config });
    await g2.json('/v1/acl/binding-rule', { AuthMethod: 'idp', BindType: 'role', BindName: 'staff' });
    const body = JSON.stringify({ AuthMethod: 'idp', BearerToken: jwt() });
    await g1.json('/v1/acl/role', { Name: 'staff' });
    expect((await g2.ask('POST', '/v1/acl/login', body)).text).toContain('"Name":"staff"');
  } finally {
    await fleet.close();
  }
}, 180_000);

test('with acl.max_stale a gateway and its host take no token while the owner of the lists is away, and go on after it', async () => {
  const fleet = await FleetProcess.start({ detectsFailures: true, regions: ['eu'], config: { acl } });
  const ends: (() => unknown)[] = [];
  try {
    const g2 = await fleet.add({ name: 'g2', region: 'us', config: { acl: { ...acl, max_stale: '2s' } } });
    const config = { node_name: 'host', acl: { ...acl, token_ttl: '1ms' }, dns_config: { use_cache: true } };
    const agent = await startLightAgent([g2.agent.url], { config });
    const host = new FleetClient(agent.url);
    const ofHost = async (): Promise<string> => {
      const paths = ['/v1/health/service/consul?cached', '/v1/agent/self'];
      const statuses = await Promise.all(paths.map(async (path) => (await host.get(path)).status));
      const { packet } = await ask({ name: 'g2.node.consul', type: 'A', port: agent.ports.dns });
      return [...statuses, packet.rcode].join();
    };
    ends.push(
      () => host.close(),
      () => agent.stop(),
    );
    await fleet.until('the host serves', async () => (await ofHost()) === '200,200,NOERROR');
    await fleet.gateway('g1').kill();
    await fleet.until('g2 stops', async () => {
      const { status, text } = await g2.get('/v1/kv/none');
      return status === 500 && /^No cluster leader.*within 2s \(acl.max_stale\)/.test(text);
    });
    expect((await g2.get('/v1/kv/none?token=anonymous')).status).toBe(403);
    expect(await ofHost()).toBe('500,500,SERVFAIL');
    await fleet.gateway('g1').restart();
    await fleet.until('g2 goes on', async () => (await g2.get('/v1/kv/none')).status === 404);
    await fleet.until('the host goes on', async () => (await ofHost()) === '200,200,NOERROR');
  } finally {
    for (const end of ends) await end();
    await fleet.close();
  }
}, 180_000);

describe('access control lists are not written', () => {
  test('through a gateway that would not enforce them', async () => {
    const fleet = await FleetProcess.start({
      detectsFailures: true,
      regions: ['eu'],
      config: { acl: { enabled: false } },
    });
    try {
      const answer = await fleet.gateway('g1').put('/v1/grapevine/acl/take-over', '{"Last":true}');
      expect([answer.status, answer.text]).toEqual([
        409,
        expect.stringMatching(/set acl { enabled = true }/),
      ]);
    } finally {
      await fleet.close();
    }
  }, 120_000);

  test.each([
    ['where gossip is not encrypted', null, {}],
    [
      'where gossip has a key, and is sent in plain text',
      newKey(),
      { encrypt_verify_incoming: false, encrypt_verify_outgoing: false },
    ],
  ])(
    '%s',
    async (_, encrypt, more) => {
      const fleet = await FleetProcess.start({
        detectsFailures: true,
        regions: ['eu', 'us'],
        encrypt,
        config: { acl: { enabled: true }, ...more },
      });
      try {
        const answer = await fleet.gateway('g2').put('/v1/acl/bootstrap');
        expect([answer.status, answer.text]).toEqual([500, expect.stringMatching(/not encrypted/)]);
      } finally {
        await fleet.close();
      }
    },
    120_000,
  );

  test('by a bootstrap after a takeover, while the former owner may have done one', async () => {
    const fleet = await FleetProcess.start({
      detectsFailures: true,
      regions: ['eu', 'us'],
      config: { acl: { enabled: true } },
    });
    try {
      const g2 = fleet.gateway('g2');
      await fleet.gateway('g1').kill();
      await fleet.until('g1 has failed', async () => (await g2.members()).get('g1') === memberStatus.failed);
      await g2.json('/v1/grapevine/zones/takeover', { Prefix: '', Reason: 'it is gone' });
      const refused = await g2.put('/v1/acl/bootstrap');
      expect([refused.status, refused.text]).toEqual([
        500,
        expect.stringMatching(/g1 may have bootstrapped/),
      ]);
      await g2.put('/v1/agent/force-leave/g1');
      expect((await g2.put('/v1/acl/bootstrap')).status).toBe(200);
    } finally {
      await fleet.close();
    }
  }, 120_000);

  test('before every gateway enforces them, and one that does not cannot join afterwards', async () => {
    const fleet = await FleetProcess.start({
      detectsFailures: true,
      regions: ['eu'],
      config: { acl: { enabled: true } },
    });
    try {
      const open = await fleet.add({
        name: 'g2',
        region: 'us',
        config: { acl: { enabled: false } },
      });
      await fleet.untilTogether();
      const g1 = fleet.gateway('g1');
      const refused = await g1.put('/v1/acl/bootstrap');
      expect([refused.status, refused.text]).toEqual([500, expect.stringMatching(/g2 would not/)]);
      await g1.json('/v1/agent/force-leave/g2', {}).catch(() => undefined);
      await open.terminate();
      await fleet.until('g2 has left', async () => (await g1.members()).get('g2') !== 1);
      await g1.put('/v1/agent/force-leave/g2?prune');
      const made = JSON.parse((await g1.put('/v1/acl/bootstrap')).text) as Token;
      expect(made.SecretID).toMatch(/^[0-9a-f-]{36}$/);
      await open.restart().catch(() => undefined);
      const members = await g1.json<{ Name: string; Status: number }[]>(
        `/v1/agent/members?token=${made.SecretID}`,
      );
      expect(members.filter(({ Status }) => Status === 1).map(({ Name }) => Name)).toEqual(['g1']);
    } finally {
      await fleet.close();
    }
  }, 240_000);
});
