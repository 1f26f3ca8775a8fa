import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import type { ProxiedReply } from '../../../compat/http/interceptor.ts';
import { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import { openSessionPairs, type SessionPairs } from '../../../migration/locks/session-pairs.ts';
import { sessionModeOf } from '../../../migration/locks/rules/session-mode.ts';
import { must } from '../../../src/kernel/assert.ts';
import { Kind } from '../../../src/state/kinds.ts';
import { sessionValue } from '../../../src/state/sessions/health.ts';
import { getSession } from '../../../src/state/sessions/sessions.ts';
import { check } from '../../node/machine.ts';
import { apiRequest as ask } from '../../support/state.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { FakePhases, LiveGateway, partContext, ruleOf, sourceSettings } from '../../support/live-gateway.ts';
import { describeRealConsul, type RealConsul, startRealConsul } from '../../support/real-consul.ts';

test('sessions are paired from the phase local-reads on, until all keys are final', () => {
  const mode = (...phases: readonly Parameters<typeof ruleOf>[2][]) =>
    sessionModeOf(phases.map((phase, n) => ruleOf('kv', `p${n}/`, phase)));
  expect(mode()).toBe('none');
  expect(mode('passthrough', 'shadow')).toBe('source');
  expect(mode('passthrough', 'local-reads')).toBe('paired');
  expect(mode('passthrough', 'final')).toBe('paired');
  expect(mode('cutover', 'final')).toBe('paired');
  expect(mode('final', 'final')).toBe('here');
  expect(sessionModeOf([ruleOf('kv', '', 'cutover')], true)).toBe('here');
  expect(sessionModeOf([ruleOf('kv', '', 'final'), ruleOf('kv', '_gw/rehearsal/', 'passthrough')])).toBe(
    'here',
  );
});

describeRealConsul('sessions beside a real Consul', () => {
  let consul: RealConsul;
  let source: FleetClient;
  let gateway: LiveGateway;
  let phases: FakePhases;
  let proxy: SourceProxy;
  let pairs: SessionPairs;
  let pause: Promise<void> | undefined;
  beforeAll(async () => {
    consul = await startRealConsul();
    source = new FleetClient(consul.url);
  }, 90_000);
  afterAll(() => consul?.stop());
  beforeEach(() => {
    gateway = new LiveGateway();
    phases = new FakePhases(ruleOf('kv', '', 'passthrough'), ruleOf('kv', 'app/', 'local-reads'));
    gateway.state.step({
      kind: 'catalog-register',
      node: {
        node: 'gateway',
        id: 'gateway-id',
        address: '127.0.0.1',
        datacenter: 'dc1',
        taggedAddresses: null,
        meta: null,
      },
      checks: [],
    } as never);
    gateway.state.step({
      kind: 'member-health',
      node: 'gateway',
      check: check('gateway', 'serfHealth', 'passing'),
    });
    const settings = sourceSettings(consul.url);
    proxy = new SourceProxy(gateway, settings);
    pairs = openSessionPairs(partContext(gateway, phases, settings, {}, proxy), () => pause);
    pairs.start();
  });
  afterEach(async () => {
    await pairs.stop();
    proxy.close();
  });

  const twin = (id: string) => {
    const row = getSession(gateway.view, id);
    return row === undefined ? undefined : sessionValue(row);
  };
  const untilTwin = (id: string, wanted: boolean) =>
    new Promise<void>((resolve) => {
      const look = (): void => {
        if ((twin(id) !== undefined) !== wanted) return;
        stop();
        resolve();
      };
      const stop = gateway.onCommit(look);
      look();
    });
  const put = async (path: string, body = ''): Promise<ProxiedReply & { text: string }> => {
    const passed = pairs.intercept(ask('PUT', path, body));
    const reply = await (passed as NonNullable<typeof passed>).reply;
    return { ...reply, text: Buffer.from(reply.body as Uint8Array).toString() };
  };
  const created = async (body: object): Promise<string> =>
    (JSON.parse((await put('/v1/session/create', JSON.stringify(body))).text) as { ID: string }).ID;

  test('the number of twins follows each session that comes and goes, without another read of all', async () => {
    const paired = (): number => (must(pairs.status?.()) as { paired: number }).paired;
    await pairs.ready(10_000);
    const before = paired();
    const range = jest.spyOn(gateway.view, 'range');
    const id = await created({});
    const during = paired();
    await put(`/v1/session/destroy/${id}`);
    expect([during, paired()]).toEqual([before + 1, before]);
    expect(range.mock.calls.filter(([kind]) => kind === Kind.session)).toEqual([]);
  });

  test('a session that ends while a list of Consul is under way does not get its twin again', async () => {
    const id = await created({});
    const askSource = proxy.ask.bind(proxy);
    jest.spyOn(proxy, 'ask').mockImplementation(async (question) => {
      const answer = await askSource(question);
      if (question.path === '/v1/session/list?consistent') await put(`/v1/session/destroy/${id}`);
      return answer;
    });
    await pairs.ready(10_000);
    expect(twin(id)).toBeUndefined();
  });

  test('a session that is made through the gateway is at Consul, and at once here under the same id', async () => {
    const id = await created({ Name: 'job', LockDelay: '3s', TTL: '20s', Behavior: 'delete' });
    expect(twin(id)).toMatchObject({
      name: 'job',
      lockDelayNs: 3e9,
      behavior: 'delete',
      ttl: '',
      paired: true,
    });
    expect(await source.json<unknown[]>(`/v1/session/info/${id}`)).toHaveLength(1);
    expect((await put(`/v1/session/renew/${id}`)).status).toBe(200);
    expect((await put(`/v1/session/destroy/${id}`)).text).toBe('true');
    expect(twin(id)).toBeUndefined();
    expect(await source.json<unknown[]>(`/v1/session/info/${id}`)).toHaveLength(0);
  });

  test('a session is destroyed after a write pause, also if its client has left meanwhile', async () => {
    const id = await created({});
    const { promise, resolve } = Promise.withResolvers<void>();
    pause = promise;
    const { reply, cancel } = must(pairs.intercept(ask('PUT', `/v1/session/destroy/${id}`)));
    cancel();
    const during = await source.json<unknown[]>(`/v1/session/info/${id}`);
    pause = undefined;
    resolve();
    await reply;
    expect([during.length, await source.json(`/v1/session/info/${id}`), twin(id)]).toEqual([
      1,
      [],
      undefined,
    ]);
  });

  test('a write pause does not wait for the destruction of an unknown session', async () => {
    const { reply } = must(
      pairs.intercept(ask('PUT', '/v1/session/destroy/11111111-2222-3333-4444-555555555555')),
    );
    expect(pairs.ending).toBe(0);
    expect((await reply).status).toBe(200);
  });

  test('a session that is made at Consul gets a twin here, which ends with it and frees its lock', async () => {
    const { ID } = await source.json<{ ID: string }>('/v1/session/create', { LockDelay: '0s', TTL: '60s' });
    await untilTwin(ID, true);
    const mode = { kind: 'acquire', session: ID } as const;
    const lock = { kind: 'kv-put', key: 'elsewhere', flags: 0n, value: new Uint8Array(), mode } as const;
    expect(await gateway.propose(lock)).toMatchObject({ kind: 'kv', applied: true });
    await source.put(`/v1/session/destroy/${ID}`);
    await untilTwin(ID, false);
    const other = await created({ LockDelay: '0s' });
    const again = { ...lock, mode: { kind: 'acquire', session: other } as const };
    expect(await gateway.propose(again)).toMatchObject({ kind: 'kv', applied: true });
  });

  test('all sessions of Consul have twins before a cutover goes on', async () => {
    const ids = await Promise.all(
      [1, 2, 3].map(
        async (n) => (await source.json<{ ID: string }>('/v1/session/create', { Name: `${n}` })).ID,
      ),
    );
    await pairs.ready(10_000);
    expect(ids.map((id) => twin(id)?.paired)).toEqual([true, true, true]);
  });

  test('a lock can be taken here with a session that was just made at Consul', async () => {
    const { ID } = await source.json<{ ID: string }>('/v1/session/create', {});
    await pairs.adopt(ID);
    expect(twin(ID)).toBeDefined();
  });

  test('twins get a TTL of their own when the last prefix is final, and sessions are served here then', async () => {
    const id = await created({ TTL: '30s' });
    phases.set(ruleOf('kv', '', 'final'), ruleOf('kv', 'app/', 'final'));
    expect(pairs.intercept(ask('PUT', '/v1/session/create', '{}'))).toBeUndefined();
    await new Promise<void>((resolve) => {
      const look = (): void => {
        const held = twin(id);
        if (held?.ttl !== '30s' || held.paired === true) return;
        stop();
        resolve();
      };
      const stop = gateway.onCommit(look);
      look();
    });
  });

  test('a session that was made while Consul decided no key lives on here when it decides one again', async () => {
    const id = '11111111-2222-3333-4444-555555555555';
    const about = { id, name: '', node: 'gateway', lockDelayNs: 0, behavior: 'release', ttl: '' } as const;
    await gateway.propose({
      kind: 'session-create',
      session: { ...about, nodeChecks: [], serviceChecks: null },
    });
    for (const what of ['renew', 'destroy'])
      expect(pairs.intercept(ask('PUT', `/v1/session/${what}/${id}`))).toBeUndefined();
    expect(pairs.intercept(ask('GET', `/v1/session/info/${id}`))).toBeUndefined();
    expect(pairs.intercept(ask('PUT', '/v1/session/create', '{}'))).toBeDefined();
  });

  test('a renewal fails where it does not reach Consul, which gives the locks away when the time is over', async () => {
    const id = await created({ TTL: '30s' });
    proxy.close();
    expect((await put(`/v1/session/renew/${id}`)).status).toBe(500);
    // Also where the gateways decide all keys, until the twin has a TTL of its own.
    phases.set(ruleOf('kv', '', 'final'));
    expect((await put(`/v1/session/renew/${id}`)).status).toBe(500);
  });

  test('a copier that starts after the last final ends the twins of ended sessions, and takes over those of a gateway that left', async () => {
    const [ended, living] = [await created({}), await created({ TTL: '30s' })];
    await pairs.stop();
    await source.put(`/v1/session/destroy/${ended}`);
    const node = {
      node: 'left',
      id: '',
      address: '127.0.0.1',
      datacenter: 'dc1',
      taggedAddresses: null,
      meta: null,
    };
    await gateway.propose({ kind: 'catalog-register', node, checks: [] } as never);
    await gateway.propose({ kind: 'session-create', session: { ...must(twin(living)), node: 'left' } });
    await gateway.propose({ kind: 'catalog-deregister', node: 'left', serviceId: '', checkId: '' });
    phases.set(ruleOf('kv', '', 'final'));
    pairs = openSessionPairs(partContext(gateway, phases, sourceSettings(consul.url), {}, proxy));
    pairs.start();
    // It ends its first round before it stops.
    await pairs.stop();
    expect([twin(ended), twin(living)?.ttl]).toEqual([undefined, '30s']);
  });

  test('a twin ends with its session and no sooner after a panic, since the gateway may have missed a cutover', async () => {
    const [ended, living] = [await created({}), await created({})];
    phases.set(ruleOf('kv', '', 'passthrough'));
    await source.put(`/v1/session/destroy/${ended}`);
    await untilTwin(ended, false);
    await pairs.stop();
    expect(twin(living)).toBeDefined();
  });
});
