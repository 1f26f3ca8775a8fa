import { createSign, generateKeyPairSync } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { aclsTrustedMs } from '../../../compat/acl/revocations.ts';
import { aclsNotCurrent } from '../../../compat/http/request/needs-current-acls.ts';
import { must } from '../../../src/kernel/assert.ts';
import { phases, type Phase } from '../../../src/state/migration/phases.ts';
import { runCommand, type AgentProcess } from '../../support/agent-process.ts';
import { openFleetLinks } from '../../support/fleet-links.ts';
import { FleetProcess } from '../../support/fleet-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { startLightAgent } from '../../support/light-agent-process.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { releasedProgram } from '../../support/released.ts';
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

const tokens = { agent: management, default: management };
const acl = { enabled: true, default_policy: 'deny' };
let fleet: FleetProcess;
let host: AgentProcess;
let made = 0;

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

function testEachRevocation(): void {
  test.each(revocations)('holds for the next request everywhere: %s', async (_, revocation) => {
    const token = await granted();
    expect(await statuses(token)).toEqual(new Set([200]));
    await atFirst(...revocation(token));
    expect(await statuses(token)).toEqual(new Set([403]));
  });
}

function testStall(): void {
  test('is acknowledged while another gateway stalls, which refuses the token when it wakes', async () => {
    const token = await granted();
    expect(await statuses(token)).toEqual(new Set([200]));
    const stalled = fleet.gateway('g2');
    stalled.pause();
    await atFirst('DELETE', `acl/token/${token.accessor}`).finally(() => stalled.resume());
    expect(await statuses(token)).toEqual(new Set([403]));
  });
}

describeRealConsul('a revocation through one gateway', () => {
  let consul: RealConsul;

  beforeAll(async () => {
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
    testEachRevocation();
    if (phase === 'final') testStall();
  });

  describe('after the import of the ACLs', () => {
    beforeAll(async () => {
      const [program, ...first] = gatewayCommand();
      const sides = [
        `-from=${consul.url}`,
        `-token=${management}`,
        `-to=${fleet.gateway('g1').agent.url}`,
        `-to-token=${management}`,
      ];
      const { code, stderr } = await runCommand(program, [...first, 'migrate', 'acl', ...sides]);
      expect([code, stderr]).toEqual([0, stderr]);
      await consul.kill();
    });
    testEachRevocation();
    testStall();
  });
});

describe('a revocation in a group that has never migrated', () => {
  beforeAll(async () => {
    fleet = await FleetProcess.start({
      isGroup: true,
      regions: ['eu', 'eu', 'eu'],
      // A client is faster than these links.
      links: { delayMs: () => 20 },
      config: { acl: { ...acl, tokens: { ...tokens, initial_management: management } } },
    });
    for (const { agent } of fleet.gateways)
      await fleet.until(
        'it writes',
        async () => (await send(agent.url, 'PUT', 'kv/app/secret', {}))[0] === 200,
      );
    host = await startLightAgent([fleet.gateway('g2').agent.url], { config: { acl: { ...acl, tokens } } });
  });
  afterAll(async () => {
    await host?.stop();
    await fleet?.close();
  });

  testEachRevocation();

  test('stops the requests that wait at a server which was cut off meanwhile', async () => {
    const { secret, accessor } = await granted();
    const leader = await fleet.leader();
    const { name, agent } = must(fleet.gateways.find((each) => each !== leader));
    expect(await send(agent.url, 'PUT', 'kv/app/written', {}, secret)).toEqual([200, 'true']);
    const [, text] = await send(agent.url, 'GET', 'kv/app/written');
    const [entry] = JSON.parse(text) as { ModifyIndex: number }[];
    const watch = send(
      agent.url,
      'GET',
      `kv/app/written?index=${must(entry).ModifyIndex}`,
      undefined,
      secret,
    );
    await send(agent.url, 'GET', 'kv/app/written');
    fleet.links?.cutOff([name]);
    expect(await send(leader.agent.url, 'DELETE', `acl/token/${accessor}`)).toEqual([200, 'true']);
    expect(await send(leader.agent.url, 'PUT', 'kv/app/written', { accessor })).toEqual([200, 'true']);

    const write = send(agent.url, 'PUT', 'kv/app/late', {}, secret);
    const reads = ['kv/app/secret', 'kv/app/secret?index=1'].map((path) =>
      send(agent.url, 'GET', path, undefined, secret),
    );
    // As at a server of Consul without a leader. The response also shows that the other requests have been waiting.
    expect((await send(agent.url, 'GET', 'kv/app/secret?stale', undefined, secret))[0]).toBe(200);
    fleet.links?.healAll();
    const responses = await Promise.all([write, ...reads, watch]);
    expect(responses.map((each) => each.join(' '))).toEqual(
      responses.map(() => expect.stringMatching(/^(403|500) /)),
    );
    expect((await send(leader.agent.url, 'GET', 'kv/app/late'))[0]).toBe(404);
  });
});

/** Runs `work` in a region of two gateways, with the address of the second one, which owns `app/`. */
async function withOwnZone(work: (url: string) => Promise<void>): Promise<void> {
  fleet = await FleetProcess.start({
    detectsFailures: true,
    regions: ['eu', 'eu'],
    links: { delayMs: () => 0 },
    config: { acl: { ...acl, tokens: { ...tokens, initial_management: management } } },
  });
  try {
    const { url } = fleet.gateway('g2').agent;
    await fleet.until('it writes', async () => (await send(url, 'PUT', 'kv/app/secret', {}))[0] === 200);
    await fleet.delegate('app/', 'g2');
    await work(url);
  } finally {
    await fleet.close();
  }
}

test('a gateway that is cut off serves only stale reads of its own zone, and the owner of the root zone goes on', async () => {
  await withOwnZone(async (url) => {
    const { secret, accessor } = await granted();
    expect(await send(url, 'PUT', 'kv/app/written', {}, secret)).toEqual([200, 'true']);
    fleet.links?.cutOff(['g2']);
    await atFirst('DELETE', `acl/token/${accessor}`);
    await atFirst('PUT', 'kv/other', {});

    const txn = (Verb: string): object => [{ KV: { Verb, Key: 'app/secret' } }];
    const responses = await Promise.all([
      send(url, 'PUT', 'kv/app/written', {}, secret),
      send(url, 'GET', 'kv/app/secret', undefined, secret),
      send(url, 'PUT', 'txn?stale', txn('delete'), secret),
      send(url, 'PUT', 'txn?stale', txn('get'), secret),
      send(url, 'GET', 'kv/app/secret?stale', undefined, secret),
    ]);
    expect(responses.map(([status]) => status)).toEqual([500, 500, 500, 200, 200]);
    expect(responses[0][1]).toContain('cannot tell whether the token was revoked');
  });
});

test('a watch shows the loss of its lock also at a gateway that cannot learn of revocations', async () => {
  await withOwnZone(async (url) => {
    const { secret } = await granted();
    const [, created] = await send(url, 'PUT', 'session/create', { TTL: '10s', NodeChecks: [] });
    const { ID } = JSON.parse(created) as { ID: string };
    expect(await send(url, 'PUT', `kv/app/lock?acquire=${ID}`, {}, secret)).toEqual([200, 'true']);
    const [held] = JSON.parse((await send(url, 'GET', 'kv/app/lock'))[1]) as { ModifyIndex: number }[];
    const watch: Request = ['GET', `kv/app/lock?index=${must(held).ModifyIndex}`, undefined, secret];
    fleet.links?.cutOff(['g2']);

    // A blocking query may return without a change.
    let shown = await send(url, ...watch);
    while (shown[1].includes(ID)) shown = await send(url, ...watch);
    expect(shown).toEqual([200, expect.stringContaining('app/lock')]);
    expect(await send(url, 'GET', 'kv/app/lock', undefined, secret)).toEqual([500, aclsNotCurrent.body]);
  });
});

test('a revocation is not acknowledged while most of the region, which trusts each other, lacks it', async () => {
  fleet = await FleetProcess.start({
    detectsFailures: true,
    regions: ['eu', 'eu', 'eu'],
    links: { delayMs: () => 0 },
    config: {
      acl: { ...acl, tokens: { ...tokens, initial_management: management } },
      performance: { rpc_hold_timeout: '2s' },
    },
  });
  try {
    const [owner, other] = [fleet.gateway('g1').agent.url, fleet.gateway('g2').agent.url];
    await fleet.until('it writes', async () => (await send(other, 'PUT', 'kv/app/secret', {}))[0] === 200);
    await fleet.delegate('app/', 'g2');
    const { secret, accessor } = await granted();
    const write = async (url: string): Promise<number> =>
      (await send(url, 'PUT', 'kv/app/written', {}, secret))[0];
    expect(await write(other)).toBe(200);
    fleet.links?.cutOff(['g1']);
    expect(await send(owner, 'DELETE', `acl/token/${accessor}`)).toEqual([
      500,
      expect.stringContaining('the change is made, but may not be in force'),
    ]);
    expect([await write(owner), await write(other)]).toEqual([403, 200]);
    fleet.links?.healAll();
    await fleet.until('the revocation arrives', async () => (await write(other)) === 403);
  } finally {
    await fleet.close();
  }
});

// The first gateway owns the root zone. The token logs in and out at g2, and is tried at the last gateway of `others`.
test.each([
  ['is not acknowledged while the owner of the root zone, in its region, lacks it', 'eu', ['g1'], false],
  ['is not acknowledged while a neighbour lacks it, who may trust another region', 'us', ['g1', 'g4'], false],
  ['reaches a neighbour that is cut off through the owner of the root zone', 'us', ['g4'], true],
])('a logout %s', async (_, rootRegion, others, isAcknowledged) => {
  fleet = await FleetProcess.start({
    detectsFailures: true,
    regions: [rootRegion, 'eu', 'eu', 'eu'],
    links: { delayMs: () => 0 },
    config: {
      acl: { ...acl, tokens: { ...tokens, initial_management: management } },
      performance: { rpc_hold_timeout: '2s' },
    },
  });
  try {
    const [url, there] = [fleet.gateway('g2').agent.url, fleet.gateway(must(others.at(-1))).agent.url];
    await fleet.until('it writes', async () => (await send(url, 'PUT', 'kv/app/secret', {}))[0] === 200);
    const { name } = await granted();
    const login: Request = ['POST', 'acl/login', { AuthMethod: name, BearerToken: jwt() }];
    await fleet.until('the method arrives', async () => (await send(url, ...login))[0] === 200);
    const { SecretID } = JSON.parse((await send(url, ...login))[1]) as { SecretID: string };
    const read = async (at: string): Promise<number> =>
      (await send(at, 'GET', 'kv/app/secret', undefined, SecretID))[0];
    expect(await read(there)).toBe(200);
    for (const one of rootRegion === 'eu' ? ['g2', 'g3', 'g4'] : ['g2', 'g3'])
      for (const other of others) fleet.links?.cut(one, other);
    expect(await send(url, 'POST', 'acl/logout', undefined, SecretID)).toEqual(
      isAcknowledged ? [200, 'true'] : [500, expect.stringContaining('is made, but may not be in force')],
    );
    expect([await read(url), await read(there)]).toEqual([403, isAcknowledged ? 403 : 200]);
    fleet.links?.healAll();
    await fleet.until('the logout arrives', async () => (await read(there)) === 403);
  } finally {
    await fleet.close();
  }
});

test('a logout that a gateway hands to a server in another region holds for its neighbour, who is cut off from that server', async () => {
  const config = { acl: { ...acl, tokens: { ...tokens, initial_management: management } } };
  const places = ['us', 'eu', 'eu'].map((region, at) => ({ name: `g${at + 1}`, region }));
  const links = await openFleetLinks(places, { delayMs: () => 0 });
  fleet = await FleetProcess.start({ regions: ['us'], links, config });
  try {
    const add = async (name: string): Promise<string> =>
      (await fleet.add({ name, region: 'eu', config: { server: false } })).agent.url;
    const [url, neighbour] = [await add('g2'), await add('g3')];
    await fleet.until('it writes', async () => (await send(url, 'PUT', 'kv/app/secret', {}))[0] === 200);
    const { secret } = await granted();
    const read = async (): Promise<number> =>
      (await send(neighbour, 'GET', 'kv/app/secret?stale', undefined, secret))[0];
    await fleet.until('the token arrives', async () => (await read()) === 200);
    links.cut('g1', 'g3');
    expect(await send(url, 'POST', 'acl/logout', undefined, secret)).toEqual([200, 'true']);
    expect(await read()).toBe(403);
  } finally {
    await fleet.close();
    await links.close();
  }
});

test('a group that is cut off keeps its locks without its spare and a server, during an upgrade and after it', async () => {
  fleet = await FleetProcess.start({
    detectsFailures: true,
    regions: ['us', 'eu', 'eu', 'eu', 'eu'],
    links: { delayMs: () => 0 },
    program: releasedProgram(),
    config: { acl: { ...acl, tokens: { ...tokens, initial_management: management } } },
  });
  const upgrade = (name: string): Promise<void> => fleet.gateway(name).restart({ program: gatewayCommand() });
  try {
    const { url } = fleet.gateway('g2').agent;
    await fleet.until('it writes', async () => (await send(url, 'PUT', 'kv/other', {}))[0] === 200);
    await atFirst('PUT', 'grapevine/groups/create', { Name: 'eu', Servers: ['g2', 'g3', 'g4'] });
    await atFirst('PUT', 'grapevine/zones/delegate', { Prefix: 'app/', Gateway: 'eu' });
    await fleet.untilOwner('app/', 'group eu');
    const [, created] = await send(url, 'PUT', 'session/create', { TTL: '600s', NodeChecks: [] });
    const { ID } = JSON.parse(created) as { ID: string };
    const lock: Request = ['PUT', `kv/app/lock?acquire=${ID}`, {}];
    expect(await send(url, ...lock)).toEqual([200, 'true']);
    for (const name of ['g5', 'g3', 'g2']) await upgrade(name);
    await fleet.untilTogether();

    fleet.links?.cutOff(['g1']);
    await Promise.all(['g3', 'g5'].map((name) => fleet.gateway(name).kill()));
    const expectServed = async (): Promise<void> => {
      // Earlier replies of the region must have expired.
      await setTimeout(aclsTrustedMs);
      await fleet.until('the lock is written', async () => (await send(url, ...lock))[1] === 'true', 30_000);
      expect((await send(url, 'PUT', `session/renew/${ID}`))[0]).toBe(200);
      expect(await send(url, 'GET', 'kv/app/lock')).toEqual([200, expect.stringContaining(ID)]);
    };
    await expectServed();
    await upgrade('g4');
    await expectServed();
  } finally {
    await fleet.close();
  }
});
