import { randomUUID } from 'node:crypto';
import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import {
  type CatalogReverseReplication,
  openCatalogReverseReplication,
} from '../../../../migration/reverse/catalog/catalog-reverse-replication.ts';
import { decodeDefinition } from '../../../../compat/prepared-query/definition.ts';
import { GoFields } from '../../../../compat/wire/go-json.ts';
import { SourceProxy } from '../../../../migration/consul/proxy/source-proxy.ts';
import { gatewayNodeMeta } from '../../../../migration/consul/rules/gateway-names.ts';
import { serfHealth } from '../../../../src/state/catalog/find-check.ts';
import { getPreparedQuery } from '../../../../src/state/catalog/prepared-queries.ts';
import type { Phase } from '../../../../src/state/migration/phases.ts';
import { putCatalog } from './put-catalog.ts';
import { until } from '../../replication/fixture.ts';
import { FleetClient } from '../../../support/fleet-client.ts';
import {
  consulOver,
  FakePhases,
  LiveGateway,
  partContext,
  ruleOf,
  sourceSettings,
} from '../../../support/live-gateway.ts';
import { describeRealConsul, type RealConsul, startRealConsul } from '../../../support/real-consul.ts';

describeRealConsul('the export of the catalog to a real Consul', () => {
  let consul: RealConsul;
  let source: FleetClient;
  let gateway: LiveGateway;
  let phases: FakePhases;
  let proxy: SourceProxy;
  let exported: CatalogReverseReplication;
  beforeAll(async () => {
    consul = await startRealConsul();
    source = new FleetClient(consul.url);
  }, 90_000);
  afterAll(() => consul?.stop());
  beforeEach(() => {
    gateway = new LiveGateway();
    phases = new FakePhases(ruleOf('catalog', '', 'passthrough'));
    const settings = sourceSettings(consul.url);
    proxy = new SourceProxy(gateway, settings);
    const context = partContext(gateway, phases, settings);
    exported = openCatalogReverseReplication(
      { ...context, consul: consulOver(proxy, settings.token) },
      { isOwnedByGateways: (row) => row.term > 0 },
    );
  });
  afterEach(async () => {
    await exported.stop();
    proxy.close();
  });

  const phase = (name: Phase): void => phases.set(ruleOf('catalog', '', name));
  const register = (body: object): Promise<unknown> => putCatalog(gateway, '/v1/catalog/register', body);
  const untilAtSource = (path: string, wanted: (text: string) => boolean) =>
    source.untilAnswer(path, ({ text }) => wanted(text), 20_000);

  test('registers a gateway’s services at Consul under a node of their own, and removes them after their end', async () => {
    exported.start();
    const web = { Service: 'web-own', Port: 80, Tags: ['v1'] };
    const check = { Name: 'alive', CheckID: 'service:web-own', ServiceID: 'web-own', Status: 'warning' };
    await register({ Node: 'gateway', Address: '127.0.0.1', Service: web, Check: check });
    await untilAtSource('/v1/health/service/web-own', (text) => {
      const [found] = JSON.parse(text) as {
        Node: { Node: string };
        Checks: { CheckID: string; Status: string }[];
      }[];
      return (
        found?.Node.Node === 'grapevine-gateway' &&
        found.Checks.some(({ CheckID, Status }) => CheckID === 'service:web-own' && Status === 'warning')
      );
    });
    await register({ Node: 'gateway', Address: '127.0.0.1', Service: { Service: 'other-own' } });
    await untilAtSource('/v1/catalog/service/other-own', (text) => text !== '[]');
    await putCatalog(gateway, '/v1/catalog/deregister', { Node: 'gateway', ServiceID: 'web-own' });
    await untilAtSource('/v1/catalog/service/web-own', (text) => text === '[]');
    await putCatalog(gateway, '/v1/catalog/deregister', { Node: 'gateway', ServiceID: 'other-own' });
    await untilAtSource('/v1/catalog/service/other-own', (text) => text === '[]');
    // Sessions may be on it.
    const { text } = await untilAtSource('/v1/catalog/nodes', () => true);
    expect(text).toContain('grapevine-gateway');
  });

  test('sends a check that failed again, after a session has registered it as passing in between', async () => {
    exported.start();
    const own = { Node: 'gateway', Address: '127.0.0.1', Service: { Service: 'flapping' } };
    const check = { Name: 'flaps', CheckID: 'flaps' };
    await register({ ...own, Check: { ...check, Status: 'critical' } });
    const isCritical = (text: string): boolean => text.includes('"flaps"');
    await untilAtSource('/v1/health/state/critical', isCritical);
    expect(await exported.drained(20_000)).toBe(true);
    const bySession = {
      ...own,
      Node: 'grapevine-gateway',
      SkipNodeUpdate: true,
      Check: { ...check, Status: 'passing' },
    };
    await source.put('/v1/catalog/register', JSON.stringify(bySession));
    expect(isCritical((await source.get('/v1/health/state/critical')).text)).toBe(false);
    // Both changes come before the next round.
    await register({ ...own, Check: { ...check, Status: 'passing' } });
    await register({ ...own, Check: { ...check, Status: 'critical' } });
    expect(await exported.drained(20_000)).toBe(true);
    expect(isCritical((await source.get('/v1/health/state/critical')).text)).toBe(true);
  });

  test('sends one write for a changed check, and repairs by reading what Consul has lost', async () => {
    phase('cutover');
    exported.start();
    const node = { Node: 'counted', Address: '192.0.2.7' };
    const sent = async (isCompared: boolean): Promise<number> => {
      expect(await exported.drained(20_000, isCompared)).toBe(true);
      return (exported.status() as { sent: number }).sent;
    };
    for (const name of ['one', 'two', 'three'])
      await register({
        ...node,
        Service: { Service: name },
        Check: { Name: name, ServiceID: name, Status: 'passing' },
      });
    const before = await sent(false);
    await register({ ...node, Check: { Name: 'one', ServiceID: 'one', Status: 'warning' } });
    expect([await sent(false), await sent(true)]).toEqual([before + 1, before + 1]);
    await source.put('/v1/catalog/deregister', JSON.stringify({ Node: 'counted', ServiceID: 'two' }));
    expect(await sent(true)).toBe(before + 3);
    expect((await source.get('/v1/health/checks/two')).text).toContain('passing');
  });

  /** Publishes a light agent's node with one service, whose check has this status. */
  const attach = async (node: string, status: string, generation = 1): Promise<void> => {
    const check = {
      node,
      name: 'n',
      notes: '',
      output: '',
      serviceName: '',
      serviceTags: [],
      type: '',
      definition: '',
    };
    const service = {
      id: 'light',
      service: 'light',
      tags: [],
      address: '',
      port: 80,
      meta: null,
      taggedAddresses: null,
    };
    const outcome = await gateway.propose({
      kind: 'attached-node',
      op: 'attach',
      generation,
      retagged: [],
      health: { ...check, checkId: 'serfHealth', serviceId: '', status: 'passing' },
      entries: {
        node: { node, id: randomUUID(), address: '192.0.2.1', taggedAddresses: null, meta: { rack: 'r1' } },
        services: [
          { ...service, node, weights: { passing: 1, warning: 1 }, enableTagOverride: false, extra: '' },
        ],
        checks: [{ ...check, checkId: 'own', serviceId: 'light', status }],
      },
    });
    expect(outcome).toEqual({ kind: 'catalog' });
  };
  const remove = (node: string, generation = 1): Promise<unknown> =>
    gateway.propose({ kind: 'attached-node', op: 'remove', node, generation });

  test('shows a light agent with its metadata even without a rule, never as passing while it is not, and until it leaves', async () => {
    phases.set();
    exported.start();
    const path = '/v1/health/service/light?node-meta=rack:r1';
    const first = source.json<{ Checks: object[] }[]>(`${path}&index=${(await source.get(path)).index}`);
    await attach('Host', 'critical');
    for (const { Checks } of await first)
      expect(Checks).toContainEqual(expect.objectContaining({ CheckID: 'own', Status: 'critical' }));
    const { text } = await untilAtSource(path, (shown) => shown.includes('grapevine-health'));
    expect(text).toContain('"Node":"grapevine-Host"');
    expect(text).not.toContain('serfHealth');
    await remove('Host');
    await untilAtSource('/v1/catalog/nodes', (nodes) => !nodes.includes('grapevine-Host'));
  });

  test('all checks of a dead light agent are critical, and have their own status again when it returns', async () => {
    const statuses = async (): Promise<readonly string[]> => {
      expect(await exported.drained(20_000, true)).toBe(true);
      const checks = await source.json<{ Status: string }[]>('/v1/health/node/grapevine-mortal');
      return checks.map(({ Status }) => Status);
    };
    exported.start();
    await attach('mortal', 'warning');
    expect(await statuses()).toEqual(['passing', 'warning']);
    const health = { ...serfHealth(gateway.view, 'mortal')!, status: 'critical' };
    await gateway.propose({ kind: 'attached-node', op: 'fail', health });
    expect(await statuses()).toEqual(['critical', 'critical']);
    await attach('mortal', 'warning', 2);
    expect(await statuses()).toEqual(['passing', 'warning']);
    await remove('mortal', 2);
    await untilAtSource('/v1/catalog/service/light', (text) => text === '[]');
  });

  test('a new copier sends all light agents, in several rounds, and later only the one that has changed', async () => {
    const hosts = Array.from({ length: 110 }, (_, n) => `h${n}`);
    for (const host of hosts) await attach(host, 'passing');
    exported.start();
    expect(await exported.drained(60_000)).toBe(true);
    expect(await source.json('/v1/health/service/light?passing')).toHaveLength(hosts.length);
    const ask = jest.spyOn(proxy, 'ask');
    const health = { ...serfHealth(gateway.view, 'h7')!, status: 'critical' };
    await gateway.propose({ kind: 'attached-node', op: 'fail', health });
    await untilAtSource('/v1/health/service/light?passing', (text) => !text.includes('"grapevine-h7"'));
    expect(await exported.drained(20_000)).toBe(true);
    // One for each of its checks, and a look whether Consul's agent is back, which is repeated every few seconds.
    const look = ['/v1/catalog/node/h7?consistent', '/v1/health/node/h7?consistent'];
    expect(ask.mock.calls.map(([{ path }]) => path).filter((path) => !look.includes(path))).toEqual([
      '/v1/catalog/register',
      '/v1/catalog/register',
    ]);
    for (const host of hosts) await remove(host);
    await untilAtSource('/v1/catalog/service/light', (text) => text === '[]');
  });

  test('keeps the node and the sessions of a gateway that it has not met yet', async () => {
    const Node = 'grapevine-unmet';
    const NodeMeta = { [gatewayNodeMeta]: 'unmet' };
    await source.json('/v1/catalog/register', { Node, Address: '192.0.2.1', NodeMeta });
    const { ID } = await source.json<{ ID: string }>('/v1/session/create', {
      Node,
      Checks: [],
      NodeChecks: [],
    });
    exported.start();
    expect(await exported.drained(20_000)).toBe(true);
    expect(await source.json(`/v1/session/info/${ID}`)).toMatchObject([{ Node }]);
    await source.json('/v1/catalog/deregister', { Node });
  });

  test('a source that is too old for several ports is told the default one', async () => {
    exported.start();
    const Ports = [
      { Name: 'metrics', Port: 9090 },
      { Name: 'http', Port: 8080, Default: true },
    ];
    const Service = { Service: 'ports-own', Ports, Locality: { Region: 'eu' }, AI: { Role: 'agent' } };
    await register({ Node: 'gateway', Address: '127.0.0.1', Locality: { Zone: 'a' }, Service });
    const { text } = await untilAtSource('/v1/catalog/service/ports-own', (shown) => shown !== '[]');
    expect(JSON.parse(text)).toMatchObject([{ ServicePort: 8080 }]);
    await putCatalog(gateway, '/v1/catalog/deregister', { Node: 'gateway', ServiceID: 'ports-own' });
  });

  test('does not tell Consul an address that Consul gives services of its mesh itself', async () => {
    exported.start();
    const TaggedAddresses = {
      'consul-virtual': { Address: '240.0.0.1', Port: 80 },
      lan: { Address: '192.0.2.1', Port: 80 },
    };
    await register({
      Node: 'gateway',
      Address: '127.0.0.1',
      Service: { Service: 'mesh-own', TaggedAddresses },
    });
    const { text } = await untilAtSource('/v1/catalog/service/mesh-own', (shown) => shown !== '[]');
    const [shown] = JSON.parse(text) as { ServiceTaggedAddresses: object }[];
    expect(Object.keys(shown?.ServiceTaggedAddresses ?? {})).toEqual(['lan']);
    await putCatalog(gateway, '/v1/catalog/deregister', { Node: 'gateway', ServiceID: 'mesh-own' });
  });

  test('copies every change to Consul after the cutover', async () => {
    phase('cutover');
    exported.start();
    await register({ Node: 'router', Address: '192.0.2.9', Service: { Service: 'route', Port: 1 } });
    await untilAtSource('/v1/catalog/service/route', (text) => text !== '[]');
    await putCatalog(gateway, '/v1/catalog/deregister', { Node: 'router' });
    const { text } = await untilAtSource('/v1/catalog/nodes', (nodes) => !nodes.includes('router'));
    expect(text).toContain(consul.nodeName);
  });

  test('takes over prepared queries that were never copied, and copies others to Consul after the cutover', async () => {
    const left = JSON.stringify({ Name: 'left', Service: { Service: 'web' } });
    const made = JSON.parse((await source.ask('POST', '/v1/query', left)).text) as { ID: string };
    phase('cutover');
    exported.start();
    expect(await exported.drained(20_000)).toBe(true);
    expect(getPreparedQuery(gateway.view, made.ID)).toBeDefined();
    await gateway.propose({ kind: 'prepared-query-delete', id: made.ID });
    const put = async (id: string, name: string, service: string, isNew: boolean): Promise<void> => {
      const fields = new GoFields({ Name: name, Service: { Service: service } }, 'PreparedQuery');
      const query = decodeDefinition(fields, id);
      expect(await gateway.propose({ kind: 'prepared-query-put', query, isNew })).toEqual({
        kind: 'catalog',
      });
    };
    const atSource = async (): Promise<string> => {
      expect(await exported.drained(20_000)).toBe(true);
      const found =
        await source.json<{ Name: string; Service: { Service: string } }[]>('/v1/query?consistent');
      return found
        .map(({ Name, Service }) => `${Name}=${Service.Service}`)
        .toSorted()
        .join(' ');
    };
    const ids = ['aaaaaaaa-0000-0000-0000-000000000001', 'aaaaaaaa-0000-0000-0000-000000000002'] as const;
    await put(ids[0], 'first', 'web', true);
    await put(ids[1], 'second', 'db', true);
    expect(await atSource()).toBe('first=web second=db');
    await put(ids[0], 'first', 'web-2', false);
    expect(await atSource()).toBe('first=web-2 second=db');
    // A name may go from one query to another.
    await gateway.propose({ kind: 'prepared-query-delete', id: ids[0] });
    await put(ids[1], 'first', 'db', false);
    expect(await atSource()).toBe('first=db');
    await gateway.propose({ kind: 'prepared-query-delete', id: ids[1] });
    expect(await atSource()).toBe('');
  });

  test('registers an entry again that was removed and came back, and removes it again', async () => {
    phase('cutover');
    exported.start();
    const body = { Node: 'switch', Address: '192.0.2.10', Service: { Service: 'lan', Port: 1 } };
    const gone = { Node: 'Switch', ServiceID: 'lan' };
    for (let n = 0; n < 2; n += 1) {
      await register(body);
      expect(await exported.drained(20_000)).toBe(true);
      expect(await source.json('/v1/catalog/service/lan?consistent')).toHaveLength(1);
      await putCatalog(gateway, '/v1/catalog/deregister', n === 0 ? gone : { Node: 'switch' });
      expect(await exported.drained(20_000)).toBe(true);
      expect(await source.json('/v1/catalog/service/lan?consistent')).toEqual([]);
    }
    // Consul removed everything on the node with it.
    await register(body);
    expect(await exported.drained(20_000)).toBe(true);
    expect(await source.json('/v1/catalog/service/lan?consistent')).toHaveLength(1);
  });

  test('tells a source that was away what was deregistered meanwhile, however long ago', async () => {
    phase('cutover');
    exported.start();
    const body = { Node: 'away', Address: '192.0.2.11', Service: { Service: 'away', Port: 1 } };
    await register(body);
    expect(await exported.drained(20_000)).toBe(true);
    await consul.kill();
    await putCatalog(gateway, '/v1/catalog/deregister', { Node: 'away' });
    expect(await exported.drained(500)).toBe(false);
    // Their time is over, and everybody else has them.
    const { toldThrough } = exported;
    gateway.state.step({
      kind: 'collect-tombstones',
      belowIndex: Infinity,
      stableStamp: toldThrough,
      limit: 1000,
    });
    await consul.restart();
    await untilAtSource('/v1/catalog/nodes', (nodes) => nodes.startsWith('[') && !nodes.includes('"away"'));
    expect(await exported.drained(20_000)).toBe(true);
    expect(exported.toldThrough).toBeGreaterThan(toldThrough);
  }, 60_000);

  test('copies changes that come without a pause', async () => {
    phase('cutover');
    exported.start();
    let isDone = false;
    const busy = (async () => {
      for (let n = 0; !isDone; n += 1) {
        await register({ Node: 'busy', Address: `192.0.2.${n % 200}` });
        await new Promise((resolve) => setTimeout(resolve, 20));
      }
    })();
    const { text } = await untilAtSource('/v1/catalog/nodes', (nodes) => nodes.includes('busy'));
    isDone = true;
    await busy;
    expect(text).toContain('192.0.2.');
  });
});

describeRealConsul('the export of the catalog to a Consul that refuses some of it', () => {
  const root = '11111111-aaaa-bbbb-cccc-222222222222';
  let consul: RealConsul;
  let gateway: LiveGateway;
  let proxy: SourceProxy;
  let exported: CatalogReverseReplication;
  /** With all permissions, since requests without a token have those of the agent's default token. */
  const atSource = async (method: string, path: string, body?: object): Promise<unknown> => {
    const answer = await fetch(`${consul.url}${path}`, { method, body: JSON.stringify(body) ?? null });
    return answer.json();
  };
  const rules = (more: string): object => ({
    Name: 'gateways',
    Rules: `node_prefix "" { policy = "write" } service_prefix "" { policy = "write" } ${more}`,
  });
  beforeAll(async () => {
    const acl = { enabled: true, default_policy: 'deny', tokens: { master: root, default: root } };
    consul = await startRealConsul({ config: { acl } });
  }, 90_000);
  afterAll(() => consul?.stop());
  afterEach(async () => {
    await exported.stop();
    proxy.close();
  });

  test('a refused registration is named with Consul’s reason, keeps no other back, and is taken once Consul allows it', async () => {
    const policy = (await atSource(
      'PUT',
      '/v1/acl/policy',
      rules('service "guarded" { policy = "deny" }'),
    )) as { ID: string };
    const token = (await atSource('PUT', '/v1/acl/token', { Policies: [{ ID: policy.ID }] })) as {
      SecretID: string;
    };
    gateway = new LiveGateway();
    const settings = sourceSettings(consul.url, { token: token.SecretID });
    proxy = new SourceProxy(gateway, settings);
    const context = partContext(gateway, new FakePhases(ruleOf('catalog', '', 'passthrough')), settings);
    exported = openCatalogReverseReplication(
      { ...context, consul: consulOver(proxy, settings.token) },
      { isOwnedByGateways: (row) => row.term > 0 },
    );
    exported.start();
    const register = (Service: object): Promise<unknown> =>
      putCatalog(gateway, '/v1/catalog/register', { Node: 'gateway', Address: '127.0.0.1', Service });
    const shown = async (): Promise<readonly string[]> =>
      Object.keys((await atSource('GET', '/v1/catalog/services?consistent')) as object);

    await register({ Service: 'early' });
    await register({ Service: 'guarded' });
    await register({ Service: 'later' });
    expect(await exported.drained(20_000)).toBe(true);
    expect(await shown()).toEqual(expect.arrayContaining(['early', 'later']));
    expect(await shown()).not.toContain('guarded');
    expect(exported.state()).toMatchObject({
      pending: 1,
      problem: expect.stringMatching(
        /refuses a registration: service guarded on node grapevine-gateway.*403 Permission denied/,
      ),
    });
    await putCatalog(gateway, '/v1/catalog/deregister', { Node: 'gateway', ServiceID: 'early' });
    expect(await exported.drained(20_000)).toBe(true);
    expect(await shown()).not.toContain('early');

    await atSource('PUT', `/v1/acl/policy/${policy.ID}`, { ...rules(''), ID: policy.ID });
    await until(
      () => exported.state()?.problem === undefined,
      () => exported.state(),
    );
    expect(await shown()).toContain('guarded');
  });
});
