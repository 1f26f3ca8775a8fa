import { afterEach, expect, jest, test } from '@jest/globals';
import { callerWith, type AccessControl, type Resolution } from '../../../compat/acl/access-control.ts';
import { authorizerOf } from '../../../compat/acl/authorizer.ts';
import { parseRules } from '../../../compat/acl/rules.ts';
import { packRequest } from '../../../compat/fleet/datacenter-forwarding.ts';
import { migrationRoutes } from '../../../compat/routes/grapevine/migration.ts';
import { needsOperator } from '../../../compat/acl/permissions.ts';
import type { Route } from '../../../compat/routes/route.ts';
import { routeTable } from '../../../compat/routes/table.ts';
import { failure } from '../../../compat/wire/http.ts';
import { until } from '../../support/until.ts';
import { HttpFixture, type Response } from './http-fixture.ts';

/** What each token may do. A test changes it as an operator does at Consul. */
const tokens = new Map<string, Resolution>();
const unknown: Resolution = { kind: 'refused', message: 'ACL not found' };
const access: AccessControl = {
  defaultPolicy: 'deny',
  defaultToken: '',
  resolve: (secret) => Promise.resolve(tokens.get(secret) ?? unknown),
};

function withRules(text: string): Resolution {
  const rules = parseRules(text);
  if (!rules.ok) throw new Error(rules.error);
  return { kind: 'caller', caller: callerWith(authorizerOf([rules.value], 'deny'), 'a1') };
}

/** All but intervals. */
const notFaked = [
  ...(['Date', 'hrtime', 'nextTick', 'performance', 'queueMicrotask'] as const),
  ...(['setImmediate', 'clearImmediate', 'setTimeout', 'clearTimeout'] as const),
];

const everything = withRules('key_prefix "" { policy = "write" }');
let gateway: HttpFixture;
afterEach(() => gateway.close());

const get = (path: string, token: string): Promise<Response> =>
  gateway.request(path, { headers: { 'X-Consul-Token': token } });

test('a token that is revoked while its query waits shows nothing more: neither a change, nor the end of the wait', async () => {
  gateway = await new HttpFixture({ dispatcher: { access } }).open();
  tokens.set('admin', everything).set('client', everything);
  const put = (key: string, value: string): Promise<Response> =>
    gateway.request(`/v1/kv/${key}`, { method: 'PUT', body: value, headers: { 'X-Consul-Token': 'admin' } });
  await put('quiet', '1');
  const quiet = await get('/v1/kv/quiet', 'client');
  await put('a', '1');
  const { index } = await get('/v1/kv/a', 'client');
  const changed = get(`/v1/kv/a?raw&index=${index}&wait=10s`, 'client');
  const unchanged = get(`/v1/kv/quiet?index=${quiet.index}&wait=500ms`, 'client');
  const others = get(`/v1/kv/a?raw&index=${index}&wait=10s`, 'admin');
  for (let turn = 0; turn < 100 && gateway.live.stats.waiting < 3; turn += 1) {
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
  expect(gateway.live.stats.waiting).toBe(3);
  tokens.delete('client');
  await put('a', '2');
  expect([(await changed).status, (await changed).text]).toEqual([403, 'ACL not found']);
  expect([(await unchanged).status, (await unchanged).text]).toEqual([403, 'ACL not found']);
  expect([(await others).status, (await others).text]).toEqual([200, '2']);
});

test('the permissions in another datacenter are for that datacenter to look at', async () => {
  const forwarded: string[] = [];
  gateway = await new HttpFixture({
    routes: routeTable,
    dispatcher: {
      access,
      datacenterForwarder: () => (request) => {
        forwarded.push(`${request.method} ${request.path} ${request.token}`);
        return Promise.resolve(failure(200, 'answered there'));
      },
    },
  }).open();
  expect((await get('/v1/kv/a?dc=elsewhere', 'of-elsewhere')).text).toBe('answered there');
  expect((await get('/v1/kv/a', 'of-elsewhere')).status).toBe(403);
  // Events are this gateway's own, whatever datacenter the request names.
  expect((await get('/v1/event/list?dc=elsewhere', 'of-elsewhere')).status).toBe(403);
  expect(forwarded).toEqual(['GET /v1/kv/a of-elsewhere']);
});

test.each([
  ['without a token', '', undefined],
  ['with an empty token', 'token=', undefined],
  ['with a password for a proxy', '', 'Basic YTpi'],
])('a request %s has none in another datacenter either', (_, raw, authorization) => {
  const request = {
    method: 'GET',
    path: '/v1/kv/a',
    rest: 'a',
    body: new Uint8Array(),
    remoteAddress: '',
    query: { raw, has: () => raw !== '' },
    caller: undefined,
    header: (name: string) => ({ authorization, 'x-grapevine-node': 'web-1' })[name],
  } as unknown as Parameters<typeof packRequest>[0];
  const headersWith = (token: string): unknown =>
    (JSON.parse(Buffer.from(packRequest({ ...request, token }, 'g1')).toString()) as { headers: unknown })
      .headers;
  const asker = { 'x-grapevine-node': 'g1' };
  expect(headersWith('')).toEqual({ ...asker, 'x-consul-token': 'anonymous' });
  expect(headersWith('default-of-this-gateway')).toEqual({
    ...asker,
    'x-consul-token': 'default-of-this-gateway',
  });
});

test('the recovery token may order a pause and a panic, and nothing else', async () => {
  const orders: string[] = [];
  const migration = {
    ask: () => Promise.resolve({ status: 200, body: {} }),
    execute: (what: string) => {
      orders.push(what);
      return Promise.resolve({ status: 200, body: {} });
    },
  };
  const none = callerWith(authorizerOf([], 'deny'), '');
  tokens.set('recover', {
    kind: 'caller',
    caller: { ...none, refusal: { status: 403, message: 'ACL not found' }, mayRecover: true },
  });
  gateway = new HttpFixture({ routes: routeTable, dispatcher: { access } });
  Object.assign(gateway.context, { migration });
  await gateway.open();
  for (const { path, methods } of migrationRoutes) {
    for (const method of Object.keys(methods)) {
      await gateway.request(path, { method, body: '{}', headers: { 'X-Consul-Token': 'recover' } });
    }
  }
  expect(orders).toEqual(['pause', 'panic']);
  expect((await get('/v1/kv/a', 'recover')).status).toBe(403);
});

test('an answer without an end ends with the right to it', async () => {
  jest.useFakeTimers({ doNotFake: notFaked });
  try {
    let hasBegun = false;
    const endless: Route = {
      path: '/v1/endless',
      common: 'none',
      state: 'same',
      guard: needsOperator,
      methods: {
        GET: () => ({
          kind: 'stream',
          contentType: 'text/plain',
          start: (sink) => {
            sink('begun');
            hasBegun = true;
            return () => undefined;
          },
        }),
      },
    };
    gateway = await new HttpFixture({ routes: [endless], dispatcher: { access } }).open();
    tokens.set('client', withRules('operator = "read"'));
    const answer = get('/v1/endless', 'client');
    const isOver = answer.then(() => true);
    await until(() => hasBegun);
    jest.advanceTimersByTime(20_000);
    expect(await Promise.race([isOver, new Promise((resolve) => setTimeout(resolve, 50, false))])).toBe(
      false,
    );
    tokens.set('client', withRules(''));
    jest.advanceTimersByTime(10_000);
    expect((await answer).text).toBe('begun');
  } finally {
    jest.useRealTimers();
  }
});
