import { Resolver } from 'node:dns/promises';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { HostState } from '../../compat/light/protocol.ts';
import { must } from '../../src/kernel/assert.ts';
import { check, serviceOf } from '../node/machine.ts';
import type { AgentProcess } from '../support/agent-process.ts';
import { TestAuthority } from '../support/certificates.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { FleetProcess, type FleetGateway } from '../support/fleet-process.ts';
import { startGateway } from '../support/gateway-process.ts';
import { startLightAgent } from '../support/light-agent-process.ts';
import { takePortBlock, type PortBlock } from '../support/port-block.ts';
import { until } from '../support/until.ts';

interface Self {
  readonly Stats: { readonly grapevine: { readonly gateway: string } };
}

const has = (part: string) => (answer: { readonly text: string }) => answer.text.includes(part);
const isEmpty = ({ text }: { readonly text: string }): boolean => text === '[]';

function filesOf({ dataDir }: AgentProcess): readonly string[] {
  const paths = readdirSync(dataDir, { recursive: true, encoding: 'utf8' }).map((name) =>
    join(dataDir, name),
  );
  return paths.filter((path) => statSync(path).isFile());
}

const holds = (agent: AgentProcess, text: string): boolean =>
  filesOf(agent).some((file) => readFileSync(file).includes(text));

describe('a light agent with two gateways', () => {
  let fleet: FleetProcess;
  let agent: AgentProcess;
  let host: FleetClient;
  let g1: FleetGateway;
  const place = mkdtempSync(join(tmpdir(), 'grapevine-test-light-'));
  const watched = join(place, 'watched');
  const urls = (): readonly string[] => fleet.gateways.map((gateway) => gateway.agent.url);
  const register = (service: object): Promise<unknown> =>
    host.put('/v1/agent/service/register', JSON.stringify(service));

  beforeAll(async () => {
    fleet = await FleetProcess.start({ detectsFailures: true, regions: ['eu', 'eu'] });
    g1 = fleet.gateway('g1');
    const watches = [{ type: 'key', key: 'watched', args: ['sh', '-c', `cat >> ${watched}`] }];
    agent = await startLightAgent(urls(), { config: { node_name: 'host', watches } });
    host = new FleetClient(agent.url);
  });
  afterAll(async () => {
    host?.close();
    await agent?.stop();
    await fleet?.close();
    rmSync(place, { recursive: true, force: true });
  });

  test('publishes its services, and is a member without the service consul', async () => {
    await register({ Name: 'web', Port: 80, Check: { TTL: '1h', Status: 'passing' } });
    for (const gateway of fleet.gateways)
      await gateway.untilAnswer('/v1/health/service/web?passing', has('"host"'));
    expect(Object.keys((await g1.json<{ Services: object }>('/v1/catalog/node/host')).Services)).toEqual([
      'web',
    ]);
    expect(await host.json('/v1/agent/members?filter=Tags.role==node')).toMatchObject([
      { Name: 'host', Status: 1 },
    ]);
  });

  test("the next default read at each gateway shows a host's or a gateway's change of a service", async () => {
    const missed: string[] = [];
    for (const [name, client] of Object.entries({ host, g1, g2: fleet.gateway('g2') })) {
      const change = async (path: string, expected: number, body?: object): Promise<void> => {
        await client.put(`/v1/agent/${path}`, JSON.stringify(body));
        const lists = fleet.gateways.map((each) => each.json<unknown[]>('/v1/health/service/fresh?passing'));
        if ((await Promise.all(lists)).some(({ length }) => length !== expected))
          missed.push(`${name}: ${path}`);
      };
      for (let round = 0; round < 10; round++) {
        await change('service/register', 1, { Name: 'fresh', Check: { TTL: '1h', Status: 'passing' } });
        await change('check/fail/service:fresh', 0);
        await change('check/pass/service:fresh', 1);
        await change('service/maintenance/fresh?enable=true', 0);
        await change('service/maintenance/fresh?enable=false', 1);
        await change('service/deregister/fresh', 0);
      }
    }
    expect(missed).toEqual([]);
  });

  test('counts all members in Stats.serf_lan, as its gateways do', async () => {
    for (const client of [host, g1]) {
      const { text } = await client.untilAnswer('/v1/agent/self', ({ text: self }) =>
        /"serf_lan":{[^}]*"members":"3"/.test(self),
      );
      expect(JSON.parse(text)).toHaveProperty('Stats.serf_lan.health_score', expect.stringMatching(/^\d$/));
    }
  });

  (process.platform === 'linux' ? test : test.skip)('is a process named consul', () => {
    expect(readFileSync(`/proc/${agent.pid}/comm`, 'utf8')).toBe('consul\n');
  });

  test('is the node of its sessions', async () => {
    const { ID } = await host.json<{ ID: string }>('/v1/session/create', {});
    expect(await host.json(`/v1/session/info/${ID}`)).toMatchObject([{ Node: 'host' }]);
  });

  test('comes first with near=_agent, as a gateway does, among many nodes with the same coordinate', async () => {
    const instance = { Name: 'cache', Check: { TTL: '1h', Status: 'passing' } };
    const body = JSON.stringify({ Name: 'cache', Service: { Service: 'cache', Near: '_agent' } });
    expect((await g1.ask('POST', '/v1/query', body)).status).toBe(200);
    for (const [name, client] of [
      ['host', host],
      ['g1', g1],
    ] as const) {
      await client.put('/v1/agent/service/register', JSON.stringify(instance));
      const { text } = await g1.untilAnswer(`/v1/coordinate/node/${name}`, has('Vec'));
      const [{ Coord }] = JSON.parse(text) as [{ Coord: object }];
      // They stand for other hosts of the gateway, and their names sort first.
      const twins = Array.from({ length: 30 }, (_, i) => `a-${name}-${i}`);
      for (const Node of twins) {
        const Check = { Name: 'up', ServiceID: 'cache', Status: 'passing' };
        await g1.json('/v1/catalog/register', {
          Node,
          Address: '10.0.0.8',
          Service: { Service: 'cache' },
          Check,
        });
        await g1.put('/v1/coordinate/update', JSON.stringify({ Node, Coord }));
      }
      await client.untilAnswer('/v1/coordinate/nodes', has(`"${twins.at(-1)}"`));
      await client.untilAnswer('/v1/health/service/cache?passing', has(`"Node":"${name}"`));
      await client.untilAnswer('/v1/query', has('cache'));
      const paths = [
        'catalog/nodes?near=_agent',
        'catalog/service/cache?near=_agent',
        'health/service/cache?near=_agent',
        'health/checks/cache?near=_agent',
        'health/state/any?near=_agent',
        `health/state/any?near=${name.toUpperCase()}`,
        // A query shuffles equals, so one answer may be right by chance.
        ...Array.from({ length: 10 }, () => 'query/cache/execute?limit=1'),
      ];
      for (const path of paths) {
        const first = /"Node":"([^"]*)"/.exec((await client.get(`/v1/${path}`)).text)?.[1];
        expect([path, first]).toEqual([path, name]);
      }
      for (const Node of twins) await g1.json('/v1/catalog/deregister', { Node });
      await client.put('/v1/agent/service/deregister/cache');
    }
  });

  test('runs its watches, and lists the events that are meant for it', async () => {
    await g1.putKey('watched', 'news');
    await until(
      () =>
        statSync(watched, { throwIfNoEntry: false }) !== undefined &&
        readFileSync(watched, 'utf8').includes(btoa('news')),
    );
    for (const fired of ['others?node=g1', 'mine?service=web']) await g1.put(`/v1/event/fire/${fired}`);
    await until(async () => has('mine')(await host.get('/v1/event/list')));
    expect(await host.json('/v1/event/list')).toMatchObject([{ Name: 'mine' }]);
  });

  test('follows a service of another node with an alias check', async () => {
    const setStatus = (Status: string): Promise<unknown> =>
      g1.json('/v1/catalog/register', {
        Node: 'far',
        Address: '10.0.0.9',
        Service: { Service: 'db' },
        Check: { CheckID: 'db', Name: 'db', ServiceID: 'db', Status },
      });
    await setStatus('passing');
    await host.put(
      '/v1/agent/check/register',
      JSON.stringify({ Name: 'alias', AliasNode: 'far', AliasService: 'db' }),
    );
    await g1.untilAnswer('/v1/health/node/host', has('All checks passing'));
    await setStatus('critical');
    await g1.untilAnswer('/v1/health/node/host', has('Aliased check \\"db\\" failing'));
    await host.put('/v1/agent/check/deregister/alias');
  });

  test("does not let a foreign page send commands to its gateway, or a client use the gateway's own agent", async () => {
    const headers = { Origin: 'http://elsewhere.example' };
    const fromPage = await fetch(`${agent.url}/v1/grapevine/acl/take-over`, {
      method: 'PUT',
      headers,
      body: '{}',
    });
    expect([fromPage.status, await fromPage.text()]).toEqual([
      403,
      expect.stringContaining('another origin'),
    ]);
    expect((await host.put('/v1/grapevine/agents/attach', '{}')).status).toBe(404);
  });

  test('has nothing of other hosts on its disk, also after its clients have read it', async () => {
    await g1.putKey('marked-key', 'marked-value');
    await g1.put('/v1/agent/service/register', JSON.stringify({ Name: 'marked-service' }));
    await host.untilKey('marked-key', 'marked-value');
    await host.untilAnswer('/v1/health/service/marked-service?cached', has('marked-service'));
    await host.put('/v1/event/fire/marked-event', 'marked-payload');
    // Enough commits to fill the log of a gateway's database.
    for (let Port = 1; Port <= 100; Port++) await register({ Name: 'own-service', Port });
    const marks = ['marked-', btoa('marked-value'), 'own-service'];
    expect(marks.map((mark) => holds(agent, mark))).toEqual([false, false, true]);
    expect(holds(g1.agent, 'marked-value')).toBe(true);
    expect(filesOf(agent).reduce((sum, file) => sum + statSync(file).size, 0)).toBeLessThan(1024 * 1024);
  });

  test('takes a blocking query along when its gateway freezes', async () => {
    await g1.putKey('moved', 'before');
    for (const gateway of fleet.gateways) await gateway.untilKey('moved', 'before');
    const { index } = await host.get('/v1/kv/moved');
    const waiting = host.get(`/v1/kv/moved?raw&index=${index}&wait=10m`);
    const { gateway: url } = (await host.json<Self>('/v1/agent/self')).Stats.grapevine;
    const frozen = must(fleet.gateways.find((gateway) => gateway.agent.url === url));
    frozen.pause();
    try {
      await until(
        async () => ![url, ''].includes((await host.json<Self>('/v1/agent/self')).Stats.grapevine.gateway),
      );
    } catch (cause) {
      const others = fleet.gateways.flatMap((gateway) => (gateway === frozen ? [] : gateway.agent));
      const logs = [...others, agent].map((each) => each.output().slice(-3000)).join('\n');
      throw new Error(`the agent did not leave ${frozen.name}:\n${logs}`, { cause });
    } finally {
      frozen.resume();
    }

    await until(async () => (await g1.put('/v1/kv/moved', 'after')).status === 200);
    // The index of one gateway may wake a query at another early.
    expect(await waiting).toMatchObject({ status: 200, text: expect.stringMatching(/^(before|after)$/) });
    await host.untilKey('moved', 'after');
  });

  test('without a gateway refuses reads, serves ?cached, and keeps registrations for later, also over a restart', async () => {
    const cached = await host.untilAnswer('/v1/health/service/web?cached', has('"host"'));
    for (const gateway of fleet.gateways) await gateway.kill();
    const refusal = { status: 500, text: 'No known Consul servers' };
    expect(await host.get('/v1/kv/moved')).toMatchObject(refusal);
    expect(await host.put('/v1/kv/moved', 'lost')).toMatchObject(refusal);
    expect(await host.get('/v1/health/service/web?cached')).toMatchObject({
      text: cached.text,
      headers: { 'x-cache': 'HIT' },
    });
    expect(await host.get('/v1/health/service/web?cached&token=other')).toMatchObject(refusal);
    const resolver = new Resolver({ tries: 1, timeout: 30_000 });
    resolver.setServers([`127.0.0.1:${agent.ports.dns}`]);
    await expect(resolver.resolve4('web.service.consul')).rejects.toMatchObject({ code: 'ESERVFAIL' });
    expect(await register({ Name: 'late' })).toMatchObject({ status: 200 });
    await agent.kill();
    await expect(startLightAgent(urls(), { dataDir: g1.agent.dataDir })).rejects.toThrow(
      'is the database of a gateway',
    );
    await expect(startGateway({ dataDir: agent.dataDir })).rejects.toThrow(
      'holds the registrations of a light agent',
    );
    await Promise.all([...fleet.gateways.map((gateway) => gateway.restart()), agent.restart()]);
    await g1.untilAnswer('/v1/health/service/late?passing', has('"host"'));
    await g1.untilAnswer('/v1/health/service/web?passing', has('"host"'));
    expect(await resolver.resolve4('host.node.consul')).toEqual(['127.0.0.1']);
  });

  test('drops and names a damaged registration, and keeps the others', async () => {
    await register({ Name: 'flipped', Tags: ['limit=1000'] });
    process.kill(agent.pid, 'SIGTERM');
    await agent.exited();
    const file = join(agent.dataDir, 'agent.db');
    writeFileSync(file, readFileSync(file, 'latin1').replaceAll('limit=1000', 'limit=9000'), 'latin1');
    await agent.restart();
    expect(agent.output()).toMatch(/A damaged registration was dropped.*service=flipped/);
    expect(Object.keys(await host.json<object>('/v1/agent/services'))).toEqual([
      'late',
      'own-service',
      'web',
    ]);
  });

  test('removes its node when it leaves', async () => {
    expect((await host.put('/v1/agent/leave')).status).toBe(200);
    expect(await agent.exited()).toBe(0);
    for (const gateway of fleet.gateways) await gateway.untilAnswer('/v1/health/node/host', isEmpty);
  });
});

describe('a light agent whose gateway has ACLs and TLS', () => {
  const root = 'root-secret';
  const authority = new TestAuthority();
  let block: PortBlock;
  let gatewayProcess: AgentProcess;
  let agent: AgentProcess;
  let gateway: FleetClient;
  let host: FleetClient;

  async function tokenWith(name: string, Rules: string): Promise<string> {
    await gateway.json('/v1/acl/policy', { Name: name, Rules });
    return (await gateway.json<{ SecretID: string }>('/v1/acl/token', { Policies: [{ Name: name }] }))
      .SecretID;
  }

  beforeAll(async () => {
    block = await takePortBlock();
    const filesOfPair = (name: string): object => {
      const { certFile, keyFile } = authority.issue(name, `${name}.dc1.consul`);
      return { ca_file: authority.caFile, cert_file: certFile, key_file: keyFile };
    };
    const acl = { enabled: true, default_policy: 'deny' };
    gatewayProcess = await startGateway({
      config: {
        acl: { ...acl, tokens: { initial_management: root, default: root } },
        ports: { https: block.port(0) },
        tls: { https: { ...filesOfPair('server'), verify_incoming: true } },
      },
    });
    gateway = new FleetClient(gatewayProcess.url);
    agent = await startLightAgent([`https://127.0.0.1:${block.port(0)}`], {
      attaches: false,
      config: {
        node_name: 'host',
        acl: { ...acl, tokens: { agent_recovery: 'recovery' } },
        tls: { defaults: filesOfPair('client') },
        grapevine: { gateway_tls_server_name: 'server.dc1.consul' },
        services: [{ name: 'configured' }],
      },
    });
    host = new FleetClient(agent.url);
  });
  afterAll(async () => {
    host?.close();
    gateway?.close();
    await agent?.stop();
    await gatewayProcess?.stop();
    await block?.release();
    authority.remove();
  });

  test("a client without a token does not get the gateway's default token", async () => {
    await gateway.putKey('secret', 'value');
    expect((await host.untilAnswer(`/v1/kv/secret?raw&token=${root}`, has('value'))).status).toBe(200);
    expect((await host.get('/v1/kv/secret')).status).toBe(403);
    expect((await host.get('/v1/agent/self')).status).toBe(403);
  });

  test('attaches once it has a token for its node, and publishes a service once that has one', async () => {
    await until(async () => has("lacks permission 'node:write'")(await host.get('/v1/grapevine/ready')));
    const setToken = (name: string, Token: string): Promise<unknown> =>
      host.put(`/v1/agent/token/${name}?token=recovery`, JSON.stringify({ Token }));
    await setToken('agent', await tokenWith('node', 'node "host" { policy = "write" }'));
    await gateway.untilAnswer('/v1/health/node/host', has('passing'));
    await until(() => agent.output().includes('Service registration blocked by ACLs: service=configured'));
    expect(await gateway.json('/v1/catalog/service/configured')).toEqual([]);
    await setToken(
      'config_file_service_registration',
      await tokenWith('files', 'service "configured" { policy = "write" }'),
    );
    await gateway.untilAnswer('/v1/catalog/service/configured', has('"host"'));
  });

  test('checks the tokens of registrations without acl:read', async () => {
    const token = await tokenWith('web', 'service "web" { policy = "write" }');
    const register = async (Name: string, secret: string): Promise<number> =>
      (await host.put(`/v1/agent/service/register?token=${secret}`, JSON.stringify({ Name }))).status;
    expect([
      await register('db', token),
      await register('web', 'unknown'),
      await register('web', token),
    ]).toEqual([403, 403, 200]);
    expect((await host.put(`/v1/agent/service/maintenance/web?enable=true&token=${token}`)).status).toBe(200);
    await gateway.untilAnswer('/v1/health/checks/web', has('_service_maintenance:web'));
  });

  test('without its token a stopped host is critical at once and returns, and a host that leaves is removed', async () => {
    const { ID } = await gateway.json<{ ID: string }>('/v1/acl/policy/name/node');
    await gateway.ask('DELETE', `/v1/acl/policy/${ID}`);
    process.kill(agent.pid, 'SIGTERM');
    await agent.exited();
    expect(await gateway.json('/v1/health/node/host?filter=CheckID==serfHealth')).toMatchObject([
      { Status: 'critical' },
    ]);
    await agent.restart();
    await gateway.untilAnswer('/v1/health/service/configured?passing', has('"host"'));
    await host.put('/v1/agent/leave?token=recovery');
    await agent.exited();
    expect(await gateway.json('/v1/health/node/host')).toEqual([]);
    await agent.restart();
    await until(async () => has("lacks permission 'node:write'")(await host.get('/v1/grapevine/ready')));
  });

  describe('the gateway does not trust a host', () => {
    const node = {
      id: '11111111-2222-4333-8444-555555555555',
      node: 'other',
      address: '10.0.0.2',
      taggedAddresses: null,
      meta: null,
    };
    let token: string;
    const attach = (state: Partial<HostState>, fields: object = {}): ReturnType<FleetClient['put']> => {
      const request = {
        datacenter: 'dc1',
        generation: 1,
        token,
        missedMs: 0,
        home: '',
        state: { node, services: [], checks: [], ...state },
      };
      return gateway.put('/v1/grapevine/agents/attach', JSON.stringify({ ...request, ...fields }));
    };
    const entry = <T>(value: T) => ({ value, token });

    beforeAll(async () => {
      token = await tokenWith('other', 'node "other" { policy = "write" } service "s" { policy = "write" }');
    });

    test('it refuses a malformed state, a foreign node or datacenter, and a leap of generations', async () => {
      const malformed = [
        { services: [entry(serviceOf('host'))] },
        { services: [entry(serviceOf('other')), entry({ ...serviceOf('other'), id: 'S' })] },
        { services: [entry({ ...serviceOf('other'), extra: '{' })] },
        { checks: [entry(check('other', 'serfHealth', 'passing'))] },
        { node: { ...node, node: 'other\u0001x' } },
        { node: { ...node, locality: '1,"Node":"host"' } },
      ];
      for (const state of malformed) expect([state, (await attach(state)).status]).toEqual([state, 400]);
      expect((await attach({ node: { ...node, node: 'host' } })).text).toContain(
        "lacks permission 'node:write'",
      );
      expect((await attach({}, { home: undefined })).text).toMatch(/too old: .* to 0\.9 first/);
      expect((await attach({}, { datacenter: 'dc2' })).text).toContain('correct datacenter');
      expect((await attach({}, { generation: 2 ** 40 })).text).toBe('{"kind":"generation","next":1}');
      expect(await gateway.json('/v1/health/node/other')).toEqual([]);
    });

    test('without a token only its secret lets it attach, it then changes nothing, and force-leave ends the secret', async () => {
      const own = { node: { ...node, node: 'proved', id: node.id.replace('1', '9') } };
      const valid = await tokenWith('proved', 'node "proved" { policy = "write" }');
      const answerOf = async (fields: object, state: Partial<HostState> = own) =>
        JSON.parse((await attach(state, fields)).text) as { kind: string; secret?: string };
      const { secret } = await answerOf({ token: valid, secret: '' });
      const lost = { token: 'deleted', generation: 2 };
      expect((await answerOf({ ...lost, secret: 'guessed' })).kind).toBe('refused');
      const more = { ...own, services: [entry(serviceOf('proved'))] };
      expect((await answerOf({ ...lost, secret }, more)).kind).toBe('attached');
      expect(await gateway.json('/v1/catalog/node/proved')).toHaveProperty('Services', {});
      expect(await gateway.json('/v1/grapevine/status')).toHaveProperty('HostsLackingToken', ['proved']);
      await gateway.put('/v1/agent/force-leave/proved');
      expect((await answerOf({ ...lost, secret, generation: 3 })).kind).toBe('refused');
    });

    test('it publishes no service or proxy beyond the token, and no other node under an attachment', async () => {
      const extra = JSON.stringify({ kind: 'connect-proxy', proxy: { destinationservicename: 'web' } });
      const services = [
        serviceOf('other'),
        { ...serviceOf('other'), id: 'web', service: 'web' },
        { ...serviceOf('other'), id: 'proxy', extra },
      ];
      const { id, blocked } = JSON.parse((await attach({ services: services.map(entry) })).text) as {
        id: string;
        blocked: object[];
      };
      expect(blocked).toMatchObject([{ id: 'web' }, { id: 'proxy' }]);
      expect(
        Object.keys((await gateway.json<{ Services: object }>('/v1/catalog/node/other')).Services),
      ).toEqual(['s']);
      const changes = {
        node: { ...node, node: 'host' },
        services: [],
        checks: [],
        removedServices: [],
        removedChecks: [],
      };
      expect(await gateway.json('/v1/grapevine/agents/heartbeat', { id, changes })).toEqual({
        kind: 'detached',
      });
    });
  });
});

test('verify_outgoing refuses plain HTTP at a new agent. An agent that has attached before warns, also in status', async () => {
  const gateway = await startGateway();
  const client = new FleetClient(gateway.url);
  const place = mkdtempSync(join(tmpdir(), 'grapevine-test-light-'));
  const file = join(place, 'tls.json');
  const options = { args: [`-config-file=${file}`], config: { node_name: 'plain' } };
  let agent: AgentProcess | undefined;
  try {
    writeFileSync(file, '{}');
    agent = await startLightAgent([gateway.url], options);
    writeFileSync(file, '{"verify_outgoing": true}');
    const problem = 'tokens would travel over plain HTTP';
    await expect(startLightAgent([gateway.url], options)).rejects.toThrow(problem);
    await agent.kill();
    await agent.restart();
    expect(agent.output()).toContain(problem);
    expect(await client.json('/v1/grapevine/status')).toHaveProperty('PlaintextHosts', ['plain']);
  } finally {
    client.close();
    await agent?.stop();
    await gateway.stop();
    rmSync(place, { recursive: true });
  }
});
