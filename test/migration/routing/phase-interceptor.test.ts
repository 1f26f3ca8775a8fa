import { once } from 'node:events';
import { connect } from 'node:net';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { routeTable } from '../../../compat/routes/table.ts';
import { routingBelow, routingOfKey } from '../../../migration/routing/key-routing.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { encodeKv } from '../../../src/state/values.ts';
import { FakePhases, ruleOf } from '../../support/live-gateway.ts';
import { until } from '../../support/until.ts';
import { MigratingGateway } from '../migrating-gateway.ts';
import { FakeServer } from '../fake-consul/server.ts';

let source: FakeServer;
let phases: FakePhases;
let migrating: MigratingGateway;

beforeEach(async () => {
  source = await new FakeServer().open();
  phases = new FakePhases(
    ruleOf('kv', '', 'passthrough'),
    ruleOf('kv', 'cut/', 'cutover'),
    ruleOf('kv', 'local/', 'local-reads'),
    ruleOf('kv', 'shadow/', 'shadow'),
  );
  migrating = await new MigratingGateway(source.address, phases).open();
  await migrating.proved();
});
afterEach(async () => {
  await migrating.close();
  await source.close();
});

const ask = (path: string, method = 'GET', body?: string) =>
  migrating.http.request(path, body === undefined ? { method } : { method, body });
const mirror = (key: string, text: string, stamp: number, session = ''): void => {
  migrating.http.machine.step({
    kind: 'mirror-apply',
    source: 'dc1:test',
    timeline: 0,
    cursors: {},
    records: [
      {
        kind: Kind.kv,
        key,
        stamp,
        born: stamp,
        ix: session === '' ? null : session,
        value: encodeKv({ flags: 0n, lockIndex: 0, session, value: Buffer.from(text) }),
      },
    ],
  });
};
const valueOf = (body: string): string =>
  Buffer.from((JSON.parse(body) as { Value: string }[])[0]?.Value ?? '', 'base64').toString();
const keysOf = (body: string): string[] => (JSON.parse(body) as { Key: string }[]).map(({ Key }) => Key);

test('the rule with the longest prefix routes a key, and a list over several rules may need both sides', () => {
  expect(routingOfKey(phases, 'cut').reader).toBe('source');
  expect(routingOfKey(phases, 'cut/x')).toMatchObject({ reader: 'here', authority: 'here' });
  expect(routingOfKey(phases, 'local/x')).toMatchObject({ reader: 'here', authority: 'source' });
  expect(routingBelow(phases, 'cut/')).toMatchObject({ reader: 'here' });
  expect(routingBelow(phases, '')).toMatchObject({ reader: undefined, authority: undefined });
  const part = new FakePhases(ruleOf('kv', 'app/', 'dual'));
  expect(routingOfKey(part, 'other')).toMatchObject({ rules: [], reader: 'here' });
  expect(routingBelow(part, '')).toMatchObject({ reader: undefined, authority: undefined });
});

test('endpoints of the agent and of the fleet are never forwarded', () => {
  for (const route of routeTable) {
    const own =
      /^\/v1\/(agent|grapevine)\//.test(route.path) || route.path.startsWith('/v1/operator/keyring');
    // The list of locks shows keys, and so follows their phases.
    expect([route.path, ['own', 'locks'].includes(route.family ?? '')]).toEqual([route.path, own]);
  }
});

test('Consul serves default reads and owns writes up to local-reads, where the copy serves stale reads', async () => {
  for (const key of ['a', 'shadow/a', 'local/a', 'cut/a']) source.set(key, 'there');
  mirror('local/a', 'here', 5);
  expect((await ask('/v1/kv/cut/a', 'PUT', 'here')).text).toBe('true');
  const answers = await Promise.all(['a', 'shadow/a', 'local/a', 'cut/a'].map((key) => ask(`/v1/kv/${key}`)));
  expect(answers.map(({ text }) => valueOf(text))).toEqual(['there', 'there', 'there', 'here']);
  expect(valueOf((await ask('/v1/kv/local/a?stale')).text)).toBe('here');
  expect(valueOf((await ask('/v1/kv/local/a?consistent')).text)).toBe('there');
  expect(source.text('cut/a')).toBe('there');
});

test('a list that needs Consul for keys in local-reads has those after a cutover from here', async () => {
  phases.set(ruleOf('kv', 'app/', 'local-reads'), ruleOf('kv', 'app/cut/', 'final'));
  for (const key of ['app/new', 'app/cut/deleted']) source.set(key, 'there');
  await ask('/v1/kv/app/cut/written', 'PUT', 'here');
  expect(keysOf((await ask('/v1/kv/app/?recurse&consistent')).text)).toEqual(['app/cut/written', 'app/new']);
  await migrating.requests.stop();
  mirror('app/new', 'locked', 5, 'some-session');
  migrating.requests.start();
  expect(keysOf((await ask('/v1/kv/app/?recurse')).text)).toEqual(['app/cut/written', 'app/new']);
});

test('no archive of one side is given for the datacenter while each side decides a part', async () => {
  for (const method of ['GET', 'PUT']) {
    expect(await ask('/v1/snapshot', method)).toMatchObject({
      status: 409,
      text: expect.stringContaining('"grapevine snapshot" at a gateway'),
    });
  }
  expect(source.seen.filter(({ url }) => url.startsWith('/v1/snapshot'))).toEqual([]);
});

test('in local-reads a locked key, and a list that has it, are read at Consul', async () => {
  source.set('local/lock', 'there');
  mirror('local/lock', 'here', 5, 'some-session');
  await migrating.requests.stop();
  migrating.requests.start();
  expect(valueOf((await ask('/v1/kv/local/lock')).text)).toBe('there');
  expect(valueOf((await ask('/v1/kv/local/?recurse')).text)).toBe('there');
});

test('a list over both sides has each key from the side that owns it, in order', async () => {
  for (const key of ['a', 'cut/gone-here', 'local/x', 'z']) source.set(key, 'there');
  source.set('_gw/term/', '1');
  await ask('/v1/kv/cut/b', 'PUT', 'here');
  mirror('local/y', 'here', 5);
  const all = await ask('/v1/kv/?recurse');
  expect(keysOf(all.text)).toEqual(['a', 'cut/b', 'local/x', 'z']);
  expect(JSON.parse((await ask('/v1/kv/?keys')).text)).toEqual(['a', 'cut/b', 'local/x', 'z']);
  expect(JSON.parse((await ask('/v1/kv/?keys&separator=/')).text)).toEqual(['a', 'cut/', 'local/', 'z']);
});

test('parts of lists and streams are refused while Consul owns any of the keys', async () => {
  await ask('/v1/kv/cut/b', 'PUT', 'here');
  for (const prefix of ['', 'shadow/', 'local/']) {
    for (const query of ['keys&limit=1', 'recurse&after=a', 'recurse&stream']) {
      expect(await ask(`/v1/kv/${prefix}?${query}`)).toMatchObject({
        status: 409,
        text: expect.stringContaining('owned by Consul'),
      });
    }
  }
  expect((await ask('/v1/kv/cut/?keys&limit=1')).text).toBe('["cut/b"]');
});

test('a list over both sides wakes when either of them changes, and its index grows each time', async () => {
  source.set('a', '1');
  await ask('/v1/kv/cut/b', 'PUT', 'here');
  const first = await ask('/v1/kv/?recurse');
  const waiting = ask(`/v1/kv/?recurse&index=${first.index}&wait=60s`);
  const isWaiting = (): boolean => source.seen.some(({ url }) => url.includes(`index=${source.index}`));
  while (!isWaiting()) await new Promise((resolve) => setTimeout(resolve, 2));
  source.set('a', '2');
  const second = await waiting;
  expect(second.index).toBeGreaterThan(first.index);
  const again = ask(`/v1/kv/?recurse&index=${second.index}&wait=60s`);
  while (!isWaiting()) await new Promise((resolve) => setTimeout(resolve, 2));
  await ask('/v1/kv/cut/c', 'PUT', 'here');
  const third = await again;
  expect(third.index).toBeGreaterThan(second.index);
  expect(keysOf(third.text)).toEqual(['a', 'cut/b', 'cut/c']);
  // A query with an index that was never shown is answered at once.
  expect((await ask('/v1/kv/?recurse&index=12345&wait=60s')).index).toBe(third.index);
});

test('a transaction over keys of both sides is refused, and names a key of each', async () => {
  const set = (Key: string): object => ({ KV: { Verb: 'set', Key, Value: 'MQ==' } });
  const mixed = await ask('/v1/txn', 'PUT', JSON.stringify([set('a'), set('cut/b')]));
  expect(mixed.status).toBe(409);
  const { Errors } = JSON.parse(mixed.text) as { Errors: { OpIndex: number; What: string }[] };
  expect(Errors[0]?.OpIndex).toBe(1);
  expect(Errors[0]?.What).toContain(
    '"a" by Consul (phase passthrough), and "cut/b" by this fleet (phase cutover)',
  );
  expect((await ask('/v1/txn', 'PUT', JSON.stringify([set('a'), set('shadow/b')]))).status).toBe(200);
  expect((await ask('/v1/txn', 'PUT', JSON.stringify([set('cut/a'), set('cut/b')]))).status).toBe(200);
  expect(source.entries.has('cut/a')).toBe(false);
  await migrating.settled();
  expect(migrating.gateway.view.get(Kind.kv, 'shadow/b')).toBeDefined();
  expect((await ask('/v1/kv/?recurse', 'DELETE')).status).toBe(409);
});

test('a query that waits at Consul is answered here when its rule is cut over', async () => {
  source.set('shadow/a', 'there');
  mirror('shadow/a', 'here', 11);
  const first = await ask('/v1/kv/shadow/a');
  const waiting = ask(`/v1/kv/shadow/a?index=${first.index}&wait=60s`);
  while (source.seen.length < 2) await new Promise((resolve) => setTimeout(resolve, 2));
  phases.set(ruleOf('kv', '', 'passthrough'), ruleOf('kv', 'shadow/', 'cutover', { step: 3 }));
  const moved = await waiting;
  expect(valueOf(moved.text)).toBe('here');
  expect(moved.index).toBeGreaterThan(first.index);
});

test('a consistent query waits at Consul in local-reads, whatever other rules do', async () => {
  source.set('local/a', 'there');
  mirror('local/a', 'here', 5);
  const { index } = await ask('/v1/kv/local/a?consistent');
  const waiting = ask(`/v1/kv/local/a?consistent&index=${index}&wait=60s`);
  while (source.waiting === 0) await new Promise((resolve) => setTimeout(resolve, 2));
  phases.set(...phases.rules, ruleOf('kv', 'other/', 'mirror'));
  source.set('local/a', 'newer');
  expect(valueOf((await waiting).text)).toBe('newer');
});

test('Consul answers for the catalog up to shadow, and takes registrations up to local-reads', async () => {
  source.bend = ({ url }) => ({ status: 200, body: `source ${url}` });
  const isPassed = async (path: string, method = 'GET', body?: string): Promise<boolean> =>
    (await ask(path, method, body)).text.startsWith('source');
  const node = JSON.stringify({ Node: 'n', Address: '192.0.2.1' });
  for (const [phase, reads, registrations] of [
    ...(['passthrough', 'mirror', 'dual', 'shadow'] as const).map((each) => [each, true, true] as const),
    ['local-reads', false, true],
    ['cutover', false, false],
    ['final', false, false],
  ] as const) {
    phases.set(ruleOf('catalog', '', phase));
    await migrating.proved();
    const passed = await Promise.all([
      ...['/v1/catalog/nodes', '/v1/health/service/web', '/v1/coordinate/nodes'].map((path) =>
        isPassed(path),
      ),
      isPassed('/v1/catalog/register', 'PUT', node),
    ]);
    expect([phase, ...passed]).toEqual([phase, reads, reads, reads, registrations]);
  }
  phases.set(ruleOf('catalog', '', 'local-reads'));
  expect(await isPassed('/v1/catalog/nodes?consistent')).toBe(true);
  phases.set();
  expect(await isPassed('/v1/catalog/nodes')).toBe(false);
});

test('what no rule is about is passed to Consul while it decides any key, except for the agent', async () => {
  source.bend = ({ url }) => ({ status: 200, body: `source ${url}` });
  for (const path of ['/v1/session/list', '/v1/catalog/nodes', '/v1/health/state/any', '/v1/status/leader']) {
    expect((await ask(path)).text).toBe(`source ${path}`);
  }
  expect((await ask('/v1/agent/metrics')).text).not.toContain('source');
  phases.set(ruleOf('kv', '', 'cutover'));
  expect((await ask('/v1/catalog/nodes')).text).toBe('[]');
  phases.set(ruleOf('kv', '', 'cutover'), ruleOf('catalog', '', 'dual'));
  expect((await ask('/v1/catalog/nodes')).text).toBe('source /v1/catalog/nodes');
});

test('a request for another datacenter is passed to Consul', async () => {
  source.bend = () => ({ status: 500, body: 'No path to datacenter' });
  await ask('/v1/kv/cut/a?dc=elsewhere');
  expect(source.seen.at(-1)?.url).toBe('/v1/kv/cut/a?dc=elsewhere');
});

test('a gateway without a source refuses requests that Consul would answer', async () => {
  const sourceless = await new MigratingGateway(undefined, phases).open();
  const asked = async (path: string, method = 'GET'): Promise<unknown> => {
    const { status, text } = await sourceless.http.request(path, { method });
    return [status, text.startsWith('No cluster leader: ')];
  };
  expect(await asked('/v1/kv/shadow/a')).toEqual([500, true]);
  expect(await asked('/v1/kv/shadow/a', 'PUT')).toEqual([500, true]);
  expect(await asked('/v1/kv/?keys')).toEqual([500, true]);
  expect(await asked('/v1/catalog/nodes')).toEqual([500, true]);
  expect(await asked('/v1/kv/cut/a')).toEqual([404, false]);
  await sourceless.close();
});

test('reads in shadow and in local-reads are reported as evidence, with the side that answered', async () => {
  source.set('shadow/a', 'there');
  mirror('local/a', 'here', 5);
  await ask('/v1/kv/shadow/a');
  await ask('/v1/kv/local/a?stale');
  await ask('/v1/kv/local/a');
  await ask('/v1/kv/other');
  while (migrating.observed.length < 3) await new Promise((resolve) => setTimeout(resolve, 2));
  expect(
    migrating.observed.map(({ answeredBy, request, status }) => [answeredBy, request.rest, status]),
  ).toEqual([
    ['source', 'shadow/a', 200],
    ['here', 'local/a', 200],
    ['source', 'local/a', 404],
  ]);
});

test('an answer of the source of up to 512 KiB is reported with its body', async () => {
  source.set('shadow/a', 'x'.repeat(380_000));
  await ask('/v1/kv/shadow/a');
  while (migrating.observed.length < 1) await new Promise((resolve) => setTimeout(resolve, 2));
  expect(migrating.observed[0]?.body?.length).toBeGreaterThan(500_000);
});

test('a write that takes a lock here first brings the session of the lock here', async () => {
  const adopted: string[] = [];
  const adopt = async (id: string): Promise<void> => void adopted.push(id);
  const sessions = { adopt, intercept: () => undefined };
  const locking = await new MigratingGateway(source.address, phases, { sessions }).open();
  const id = '00000000-0000-4000-8000-0000000000aa';
  await locking.http.request(`/v1/kv/cut/lock?acquire=${id}`, { method: 'PUT', body: 'x' });
  expect(adopted).toEqual([id]);
  expect(locking.requests.interceptor.openWrites('kv', '')).toBe(0);
  await locking.close();
});

test('after a start, requests of every family wait for the phases, and are then routed by them', async () => {
  const { interceptor } = migrating.requests;
  const untilRoutable = jest.spyOn(interceptor, 'untilRoutable');
  Object.assign(migrating.gateway, { groupWaits: () => ({ callMs: 0, ownerWaitMs: 600_000 }) });
  source.set('a', 'there');
  phases.known = false;
  const responses = [
    ask('/v1/kv/a'),
    ask('/v1/kv/cut/b', 'PUT', 'x'),
    ask('/v1/kv/cut/none?index=1&wait=1ms'),
  ];
  await until(() => untilRoutable.mock.calls.length === responses.length);
  for (const route of routeTable)
    expect([route.path, interceptor.untilRoutable(route) === undefined]).toEqual([
      route.path,
      route.family === 'own',
    ]);

  phases.known = true;
  phases.set(...phases.rules);
  expect((await Promise.all(responses)).map(({ status }) => status)).toEqual([200, 200, 404]);
});

test('a write whose client has reset its connection during that wait is dropped', async () => {
  const untilRoutable = jest.spyOn(migrating.requests.interceptor, 'untilRoutable');
  Object.assign(migrating.gateway, { groupWaits: () => ({ callMs: 0, ownerWaitMs: 600_000 }) });
  phases.known = false;
  const socket = connect(migrating.http.port, '127.0.0.1');
  socket.write('PUT /v1/kv/cut/b HTTP/1.1\r\nHost: gateway\r\nContent-Length: 1\r\n\r\nx');
  await until(() => untilRoutable.mock.calls.length === 1);
  await once(socket.resetAndDestroy(), 'close');
  // The gateway has seen the reset once it has read a later request.
  const later = ask('/v1/kv/cut/c', 'PUT', 'x');
  await until(() => untilRoutable.mock.calls.length === 2);

  phases.known = true;
  phases.set(...phases.rules);
  await later;
  expect(JSON.parse((await ask('/v1/kv/cut/?keys')).text)).toEqual(['cut/c']);
});

test('a request is refused if the phases are still unknown after rpc_hold_timeout', async () => {
  phases.known = false;
  expect(await ask('/v1/kv/cut/b', 'PUT', 'x')).toMatchObject({
    status: 500,
    text: expect.stringContaining('does not know the phases'),
  });
});

test.each([
  ['a result of autopilot is not repeated', '{"Healthy":false,"FailureTolerance":0}', 429, 1],
  ['a rate limit at that endpoint is repeated', 'rate limit exceeded, try again later', 200, 2],
])('a status of 429 that is %s', async (_, body, status, count) => {
  const path = '/v1/operator/autopilot/health';
  let asked = 0;
  source.bend = ({ url }) => {
    if (url !== path) return undefined;
    return ++asked === 1
      ? { status: 429, body }
      : { status: 200, body: '{"Healthy":true,"FailureTolerance":1}' };
  };
  expect([(await ask(path)).status, asked]).toEqual([status, count]);
});
