import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { declarations, type Permission } from '../../../compat/routes/grapevine/permissions.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import type { AgentProcess } from '../../support/agent-process.ts';
import { FleetClient, type FleetAnswer } from '../../support/fleet-client.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { describeRealConsul, startRealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';
import { mostGates } from '../../support/skips.ts';

jest.setTimeout(120_000);

const base = '/v1/grapevine/';
const root = randomUUID();
const acl = { enabled: true, default_policy: 'deny', tokens: { master: root, agent: root } };

/** Each of these names is denied to one token, which may do everything else. */
const secrets = {
  key: 'payroll-key',
  node: 'payroll-node',
  service: 'payroll-service',
  event: 'payroll-event',
};
type Resource = keyof typeof secrets;

/** All permissions but one. */
function rulesWithout(permission: Permission | 'event:read' | 'none'): string {
  const [lacking, access] = permission.split(':');
  const below = access === 'write' ? 'read' : 'deny';
  const named = ['key', 'node', 'service', 'event', 'session', 'agent', 'query'];
  return [
    ...named.map((resource) => `${resource}_prefix "" { policy = "write" }`),
    ...['operator', 'acl'].map((resource) => `${resource} = "${resource === lacking ? below : 'write'}"`),
    lacking !== undefined && lacking in secrets
      ? `${lacking}_prefix "${secrets[lacking as Resource]}" { policy = "${below}" }`
      : '',
  ].join('\n');
}

const permissions = [
  ...(['operator', 'key', 'node', 'service'] as const).flatMap(
    (each) => [`${each}:read`, `${each}:write`] as const,
  ),
  ...(['acl:write', 'event:read', 'none'] as const),
];
const tokens = new Map(permissions.map((permission) => [permission, randomUUID()]));
const without = (permission: (typeof permissions)[number]): string => tokens.get(permission) ?? '';

const records = [
  { Kind: 'kv', Key: secrets.key, Stamp: 5, Value: 'eA==' },
  { Kind: 'service', Key: `${secrets.node}/s`, Stamp: 5, Value: { ID: 's', Service: secrets.service } },
];

/** What to send, where an endpoint needs more than its path. Several requests together cover its permissions. */
const requests: Readonly<Record<string, readonly { readonly rest?: string; readonly body?: object }[]>> = {
  'GET why/kv/': [{ rest: secrets.key }],
  'GET why/service/': [{ rest: secrets.service }],
  'GET why/node/': [{ rest: secrets.node }],
  'GET history/kv/': [{ rest: secrets.key }, { rest: '?recurse' }],
  'DELETE history/kv/': [{ rest: `${secrets.key}/other?recurse` }],
  'GET users': [{ rest: `?prefix=${secrets.key}/` }, { rest: '?prefix=' }],
  'GET mirror/state': [{ rest: '?source=x' }],
  'GET mirror/held': ['kv', 'node', 'service', 'check'].map((kind) => ({ rest: `?source=x&kind=${kind}` })),
  'POST mirror/apply': [{ body: { Source: 'x', Records: records } }],
  'PUT sharing/share': [{ body: { Keys: [secrets.key], Services: [secrets.service], Stop: true } }],
  'PUT sharing/follow': [{ body: { Home: 'dc2', Keys: [secrets.key], Stop: true } }],
  'GET agents/names': [{ rest: '?address=192.0.2.1' }],
  'GET migration/report': [{ rest: '?reveal=true' }],
  'GET migration/samples': [{ rest: '?reveal=true' }],
  'PUT migration/step': [{ body: { prefix: '', phase: 'dual', dryRun: true } }],
  'PUT migration/verify': [{ body: {} }],
  'PUT migration/quarantine/drop': [{ body: { keys: [secrets.key] } }],
  'PUT migration/host': [{ body: { node: secrets.node } }],
};
/** No endpoint accepts this, so a caller that passes the permission check changes nothing. */
const invalid: (typeof requests)[string] = [{ body: { reason: 1, Name: 1, Prefix: 1, IDs: 1, Tokens: 1 } }];

/** The tokens of these endpoints are in their bodies. The last `describe` covers them. */
const hostMessages = ['PUT agents/attach', 'PUT agents/heartbeat', 'PUT agents/leave'];
const endpoints = Object.entries(declarations).filter(([name]) => !hostMessages.includes(name));

async function ask(url: string, endpoint: string, token: string): Promise<readonly FleetAnswer[]> {
  const [method = '', path] = endpoint.split(' ');
  const client = new FleetClient(url, token === '' ? {} : { token });
  const answers: FleetAnswer[] = [];
  for (const { rest = '', body } of requests[endpoint] ?? (method === 'GET' ? [{}] : invalid))
    answers.push(await client.ask(method, `${base}${path}${rest}`, body && JSON.stringify(body)));
  client.close();
  return answers;
}

/** A refusal may repeat the name that the request gave. */
const shows = (answers: readonly FleetAnswer[], name: string): boolean =>
  answers.some(({ status, text }) => status !== 403 && text.includes(name));

const isRefused = (answers: readonly FleetAnswer[]): boolean => answers.some(({ status }) => status === 403);

async function seed(client: FleetClient): Promise<void> {
  await until(async () => (await client.put(`/v1/kv/${secrets.key}`, 'v')).text === 'true');
  await client.json('/v1/catalog/register', {
    Node: secrets.node,
    Address: '192.0.2.1',
    Service: { Service: secrets.service },
    Check: { Name: secrets.service, ServiceID: secrets.service, Status: 'passing' },
  });
  const { ID } = await client.json<{ ID: string }>('/v1/session/create', {});
  await client.put(`/v1/kv/${secrets.key}/lock?acquire=${ID}`);
  await client.put(`/v1/event/fire/${secrets.event}`);
  for (const [permission, SecretID] of tokens) {
    const Name = permission.replace(':', '-');
    await client.json('/v1/acl/policy', { Name, Rules: rulesWithout(permission) });
    await client.json('/v1/acl/token', { SecretID, Policies: [{ Name }] });
  }
}

/** The cases of the table that the gateway at `url` gets wrong. `skips`: endpoints that cannot be judged there. */
async function violations(
  url: string,
  invalidTokens: readonly string[],
  skips: RegExp,
): Promise<readonly string[]> {
  const cases = endpoints
    .filter(([name]) => !skips.test(name))
    .flatMap(([endpoint, { requires, reveals }]) => {
      const judge = async (
        token: string,
        fault: string,
        isWrong: (answers: readonly FleetAnswer[]) => boolean,
      ) => (isWrong(await ask(url, endpoint, token)) ? [`${endpoint} ${fault}`] : []);
      const isOpenTo = (token: string): boolean =>
        requires === 'nothing' || (requires === 'token' && token === '');
      return [
        judge(without('none'), 'refuses all permissions', isRefused),
        ...(typeof requires === 'string' ? [] : requires).map((permission) =>
          judge(without(permission), `without ${permission}`, (answers) => !isRefused(answers)),
        ),
        ...[...invalidTokens, ''].map((token) =>
          judge(
            token,
            `with the token "${token}"`,
            (answers) => isRefused(answers) === isOpenTo(token) || shows(answers, 'payroll'),
          ),
        ),
        ...(reveals.includes('whatever') ? [] : Object.entries(secrets)).map(([resource, name]) =>
          judge(without(`${resource as Resource}:read`), `reveals ${name}`, (answers) =>
            shows(answers, name),
          ),
        ),
      ];
    });
  return (await Promise.all(cases)).flat();
}

test("every endpoint of Grapevine's own is in the table of permissions", () => {
  const served = routeTable
    .filter(({ path }) => path.startsWith(base))
    .flatMap(({ path, methods }) =>
      Object.keys(methods).map((method) => `${method} ${path.slice(base.length)}`),
    );
  expect(Object.keys(declarations).toSorted()).toEqual(served.toSorted());
});

describeRealConsul('during a migration', () => {
  let consul: AgentProcess;
  let gateway: AgentProcess;
  let client: FleetClient;
  beforeAll(async () => {
    consul = await startRealConsul({ config: { acl: { ...acl, tokens: { ...acl.tokens, default: root } } } });
    const atConsul = new FleetClient(consul.url, { token: root });
    await seed(atConsul);
    gateway = await startGateway({
      config: {
        migration: { source: [consul.url], token: root, limits: { lag: '1s' } },
        acl: { tokens: { default: root } },
      },
    });
    client = new FleetClient(gateway.url, { token: root });
    await client.put('/v1/agent/token/default', '{"Token":""}');
    for (const kind of ['kv', 'catalog'])
      expect(await client.json(`${base}migration/step`, { prefix: '', kind, phase: 'mirror' })).toMatchObject(
        {
          result: 'done',
        },
      );
    await until(async () =>
      (await client.get(`${base}mirror/held?source=x&kind=check`)).text.includes(secrets.node),
    );
    await until(async () =>
      (await client.get(`${base}mirror/held?source=x&kind=kv`)).text.includes(secrets.key),
    );
    // From now on the two sides differ, so there are names to reveal.
    await client.json(`${base}migration/pause`, { reason: 'test' });
    await atConsul.putKey(secrets.key, 'changed');
    await atConsul.json('/v1/catalog/register', {
      Node: secrets.node,
      Address: '192.0.2.1',
      Service: { Service: secrets.service, Port: 1 },
    });
    atConsul.close();
  });
  afterAll(async () => {
    client?.close();
    await gateway?.stop();
    await consul?.stop();
  });

  test('each endpoint requires and reveals what it declares', async () => {
    const [all, found] = await Promise.all([
      ask(gateway.url, 'PUT migration/verify', root),
      violations(gateway.url, [randomUUID()], /^$/),
    ]);
    expect([shows(all, secrets.key), shows(all, secrets.service)]).toEqual([true, true]);
    expect(found).toEqual([]);
    // These show what the comparison has found.
    expect(await violations(gateway.url, [], /^(?!GET migration.(report|samples|gates|status))/)).toEqual([]);
  });

  test('no token writes records from outside', async () => {
    expect(await ask(gateway.url, 'POST mirror/apply', root)).toMatchObject([{ status: 409 }]);
  });

  test("a client without a token does not get the default token of Consul's server", async () => {
    const anonymous = new FleetClient(gateway.url);
    const key = `/v1/kv/${secrets.key}`;
    const txn = JSON.stringify([{ KV: { Verb: 'set', Key: secrets.key } }]);
    const statuses = async (): Promise<readonly number[]> =>
      (
        await Promise.all([
          anonymous.get(key),
          anonymous.get(`${key}?token=`),
          anonymous.put(key),
          anonymous.ask('DELETE', key),
          anonymous.get('/v1/acl/tokens'),
        ])
      ).map(({ status }) => status);
    expect(await statuses()).toEqual([403, 403, 403, 403, 403]);
    await client.json(`${base}migration/resume`, {});
    const toDual = { prefix: '', phase: 'dual', skip: mostGates, reason: 'test' };
    expect(await client.json(`${base}migration/step`, toDual)).toMatchObject({ result: 'done' });
    expect(await statuses()).toEqual([403, 403, 403, 403, 403]);
    expect((await anonymous.put('/v1/txn', txn)).text).toContain('Permission denied');
    anonymous.close();
  });
});

describe('with ACLs of its own', () => {
  const expired = randomUUID();
  let gateway: AgentProcess;
  let client: FleetClient;
  beforeAll(async () => {
    const env = { NODE_OPTIONS: '' };
    gateway = await startGateway({
      config: { acl: { ...acl, tokens: { master: root, default: root } }, grapevine: { history: {} } },
      env,
    });
    client = new FleetClient(gateway.url, { token: root });
    await client.json('/v1/acl/token', {
      SecretID: expired,
      Policies: [{ Name: 'global-management' }],
      ExpirationTTL: '61s',
    });
    // A token lives for a minute at least, so the gateway's process continues two minutes later.
    env.NODE_OPTIONS = '--import=data:text/javascript,Date.now=(now=>()=>now()+120000)(Date.now)';
    await gateway.restart();
    await seed(client);
    await client.put('/v1/agent/token/default', '{"Token":""}');
  });
  afterAll(async () => {
    client?.close();
    await gateway?.stop();
  });

  test('each endpoint requires and reveals what it declares', async () => {
    expect(await violations(gateway.url, [expired, randomUUID()], /quarantine\/drop/)).toEqual([]);
  });

  describe('a host', () => {
    const name = `${secrets.node}-2`;
    const node = { id: randomUUID(), node: name, address: '192.0.2.2', taggedAddresses: null, meta: null };
    const service = {
      node: name,
      id: 'a',
      service: secrets.service,
      tags: [],
      address: '',
      taggedAddresses: null,
      port: 1,
      meta: null,
      weights: { passing: 1, warning: 1 },
      enableTagOverride: false,
      extra: '',
    };
    const check = {
      node: name,
      checkId: 'disk',
      name: 'disk',
      status: 'critical',
      notes: '',
      output: '',
      serviceId: '',
      serviceName: '',
      serviceTags: [],
      type: 'ttl',
      definition: '',
    };
    const stateWith = (token: string) => ({
      node,
      services: [{ value: service, token }],
      checks: [{ value: check, token }],
    });
    let generation = 0;
    const attach = (token: string) =>
      client.json<{ kind: string; id: string; events: { name: string }[] }>(`${base}agents/attach`, {
        datacenter: 'dc1',
        generation: (generation += 2),
        token,
        state: stateWith(token),
        missedMs: 3_600_000,
        home: '',
      });
    const published = async (): Promise<string> =>
      (await client.get(`/v1/catalog/node/${name}`)).text +
      // The gateway notes in serfHealth that the host has lost its token, which raises that check's index.
      (await client.get(`/v1/health/node/${name}`)).text.replace(
        /("CheckID":"serfHealth".*?"ModifyIndex":)\d+/,
        '$1',
      );

    test('attaches only with node:write, and publishes a service only with service:write', async () => {
      for (const token of [without('node:write'), expired, ''])
        expect((await attach(token)).kind).toBe('refused');
      expect(await published()).toBe('null[]');
      expect((await attach(without('service:write'))).kind).toBe('attached');
      expect(await published()).not.toContain(secrets.service);
    });

    test('gets the events since its first attachment, and no earlier one', async () => {
      await client.put('/v1/event/fire/later');
      expect((await attach(without('event:read'))).events.map((event) => event.name)).toEqual(['later']);
    });

    test('whose token is deleted reports its checks, and changes nothing else', async () => {
      const { AccessorID, SecretID } = await client.json<Record<string, string>>('/v1/acl/token', {
        Policies: [{ Name: 'none' }],
      });
      const { id } = await attach(SecretID ?? '');
      await client.ask('DELETE', `/v1/acl/token/${AccessorID}`);
      const before = await published();
      const heartbeat = (token: string, state: object) =>
        client.json(`${base}agents/heartbeat`, {
          id,
          token,
          changes: { removedServices: [], removedChecks: [], ...state },
        });
      const changed = {
        node: { ...node, meta: { rack: 'b' } },
        services: [],
        checks: [],
        removedServices: [service.id],
      };
      for (const token of [SecretID ?? '', without('node:write'), expired, ''])
        expect(await heartbeat(token, changed)).toMatchObject({
          kind: 'attached',
          blocked: [{ what: 'node' }],
        });

      expect(await published()).toBe(before);

      await heartbeat('', {
        ...changed,
        checks: [{ value: { ...check, status: 'warning', notes: 'edited' }, token: '' }],
      });
      expect(await client.json(`/v1/health/node/${name}`)).toContainEqual(
        expect.objectContaining({ CheckID: 'disk', Status: 'warning', Notes: '' }),
      );

      await heartbeat(without('service:write'), {
        ...changed,
        services: [{ value: { ...service, port: 2 }, token: without('service:write') }],
      });
      expect(await client.json(`/v1/catalog/node/${name}`)).toMatchObject({
        Node: { Meta: { rack: 'b' } },
        Services: { a: { Port: 1 } },
      });
      expect(await client.json(`${base}agents/leave`, { id })).toBe(true);
    });

    test('that stops after its token was deleted turns critical, and keeps its node', async () => {
      const { AccessorID, SecretID } = await client.json<Record<string, string>>('/v1/acl/token', {
        Policies: [{ Name: 'none' }],
      });
      const { id } = await attach(SecretID ?? '');
      await client.ask('DELETE', `/v1/acl/token/${AccessorID}`);
      expect(await client.json(`${base}agents/leave`, { id })).toBe(false);
      expect(await client.json(`/v1/health/node/${name}`)).toContainEqual(
        expect.objectContaining({ CheckID: 'serfHealth', Status: 'critical' }),
      );
      await client.json('/v1/catalog/deregister', { Node: name });
    });
  });
});
