import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { resolverFor } from '../../support/resolver.ts';
import type { StepReport } from '../../../migration/steps/step-coordinator.ts';
import type { Phase } from '../../../src/state/migration/phases.ts';
import { startConsulHost, type ConsulHost } from '../../support/consul-host.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { FleetProcess, type FleetGateway } from '../../support/fleet-process.ts';
import { takePortBlock } from '../../support/port-block.ts';
import { describeRealConsul, startRealConsul, type RealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';
import { mostGates } from '../../support/skips.ts';

const secret = (n: number): string => `${String(n).repeat(8)}-aaaa-bbbb-cccc-222222222222`;
const [root, agentToken, reader, appToken] = [secret(1), secret(2), secret(3), secret(4)];
const rules = {
  [agentToken]: 'node_prefix "h-" { policy = "write" }',
  [reader]: 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }',
  [appToken]: 'service_prefix "app-" { policy = "write" } session_prefix "h-" { policy = "write" }',
};
const acl = { enabled: true, default_policy: 'deny' };
const phases: readonly Phase[] = [
  'passthrough',
  'mirror',
  'dual',
  'shadow',
  'local-reads',
  'cutover',
  'final',
];

type Checks = Record<string, { Status: string; Output: string; Notes: string }>;

describeRealConsul("the swap of Consul's agents for light agents", () => {
  let server: RealConsul;
  let atConsul: FleetClient;
  let fleet: FleetProcess;
  let gateway: FleetGateway;
  let unused: Awaited<ReturnType<typeof takePortBlock>>;
  const hosts = new Map<string, ConsulHost>();

  /** A request to the agent of a host, on a new connection, as a program makes it. */
  const ask = async <T = unknown>(
    host: ConsulHost,
    path: string,
    body?: unknown,
    token = appToken,
  ): Promise<T> => {
    const client = new FleetClient(host.consul.url);
    const url = `/v1/${path}${path.includes('?') ? '&' : '?'}token=${token}`;
    const { status, text } = await (body === undefined
      ? client.get(url)
      : client.put(url, JSON.stringify(body)));
    client.close();
    if (status !== 200) throw new Error(`${path}: ${status} ${text}`);
    return (text === '' ? undefined : JSON.parse(text)) as T;
  };
  const untilPassing = (side: FleetClient, service: string, count = 1): Promise<unknown> =>
    side.untilAnswer(
      `/v1/health/service/${service}?passing`,
      ({ status, text }) => status === 200 && (JSON.parse(text) as []).length === count,
    );

  /** Each host has one instance of a service of its own, registered by API, with a TTL and a check of the server's port. */
  const addHost = async (name: string, config = {}): Promise<ConsulHost> => {
    const host = await startConsulHost(server, gateway.agent.url, {
      node_name: `h-${name}`,
      acl: { ...acl, tokens: { agent: agentToken, default: reader, agent_master: `recovery-${name}` } },
      services: [{ name: `app-file-${name}`, token: appToken }],
      ...config,
    });
    hosts.set(name, host);
    const Checks = [
      { CheckID: 'ttl', TTL: '1h' },
      { CheckID: 'tcp', TCP: `127.0.0.1:${server.httpPort}`, Interval: '1h', Status: 'passing' },
    ];
    await ask(host, 'agent/service/register', { Name: `app-${name}`, Port: 80, Checks });
    await ask(host, 'agent/check/update/ttl', { Status: 'passing', Output: 'before' });
    await untilPassing(atConsul, `app-${name}`);
    return host;
  };
  const step = (phase: Phase): Promise<void> =>
    fleet.until(`the catalog is in ${phase}`, async () => {
      const order = {
        kind: 'catalog',
        prefix: '',
        phase,
        skip: [...mostGates, 'acl-verdicts'],
        reason: 'a test is short',
      };
      const { result, message } = await gateway.json<StepReport>('/v1/grapevine/migration/step', order);
      if (result === 'done' || result === 'waiting') return true;
      throw new Error(message);
    });

  /** Runs `work` under blocking `?passing` queries and DNS lookups. Returns the sides that ever lacked the service. */
  const gapsDuring = async (
    service: string,
    sides: Readonly<Record<string, { readonly http?: FleetClient; readonly dns: number }>>,
    work: () => Promise<unknown>,
  ): Promise<readonly string[]> => {
    const gaps = new Set<string>();
    const over = new AbortController();
    const watch = async (side: string, client: FleetClient): Promise<void> => {
      for (let index = 0; ;) {
        const path = `/v1/health/service/${service}?passing&index=${index}`;
        const answer = await client.get(path, over.signal).catch(() => undefined);
        if (over.signal.aborted) return;
        if (answer?.status !== 200 || answer.text === '[]')
          return void gaps.add(`${side} by HTTP: ${answer?.text}`);
        ({ index } = answer);
      }
    };
    const resolve = async (side: string, port: number): Promise<void> => {
      // The last lookup begins after the work.
      for (let isLast = false, found = 0; !isLast; await delay(40)) {
        isLast = over.signal.aborted;
        const resolver = resolverFor(`127.0.0.1:${port}`, 2000);
        const code = await resolver.resolveSrv(`${service}.service.consul`).then(
          () => void (found += 1),
          (error: NodeJS.ErrnoException) => error.code,
        );
        if (code === 'ENOTFOUND' || code === 'ENODATA' || (isLast && found === 0))
          gaps.add(`${side} by DNS: ${code}`);
      }
    };
    const watchers = Object.entries(sides).flatMap(([side, { http, dns }]) => [
      resolve(side, dns),
      ...(http ? [watch(side, http)] : []),
    ]);
    await work().finally(() => over.abort());
    await Promise.all(watchers);
    return [...gaps];
  };

  beforeAll(async () => {
    unused = await takePortBlock();
    server = await startRealConsul({
      config: { acl: { ...acl, tokens: { master: root, agent: root, default: root } } },
    });
    atConsul = new FleetClient(server.url);
    for (const [SecretID, Rules] of Object.entries(rules)) {
      const { ID } = await atConsul.json<{ ID: string }>('/v1/acl/policy', {
        Name: `p${SecretID[0]}`,
        Rules,
      });
      await atConsul.json('/v1/acl/token', { SecretID, Policies: [{ ID }] });
    }
    fleet = await FleetProcess.start({
      regions: ['eu'],
      config: {
        acl: { ...acl, tokens: { default: root } },
        migration: { source: server.url, token: root, limits: { lag: '30s', hold: '10s' } },
      },
    });
    gateway = fleet.gateway('g1');
    for (const name of phases) await addHost(name);
  });
  afterAll(async () => {
    atConsul.close();
    await Promise.all([...hosts.values()].map((host) => host.stop()));
    await fleet.close();
    await server.stop();
    await unused.release();
  });

  test('names a wrong configuration, a sidecar and a session, and then has changed nothing', async () => {
    const host = hosts.get('passthrough')!;
    const { ID } = await ask<{ ID: string }>(host, 'session/create', { Name: 'leader' });
    await ask(host, 'agent/service/register', { Name: 'app-mesh', Port: 1, Connect: { SidecarService: {} } });
    const files = readdirSync(host.consul.dataDir);

    expect(await host.run('-node=other', '-force')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('has the node name "h-passthrough"'),
    });
    const { code, stderr } = await host.run();
    expect(stderr).toContain('Loss: service "app-mesh-sidecar-proxy" is left behind');
    expect(stderr).toMatch(/Loss: session "leader" ends with Consul's agent, and may hold a lock/);
    expect([code, readdirSync(host.consul.dataDir)]).toEqual([3, files]);

    await ask(host, `session/destroy/${ID}`, {});
    await ask(host, 'agent/service/deregister/app-mesh', {});
    expect(await host.run('-dry-run')).toEqual({
      code: 0,
      stdout: 'h-passthrough can be swapped, with 2 services and 2 checks.\n',
      stderr: expect.stringMatching(
        /^Warning: .* NXDOMAIN for h-passthrough\.node\.consul.*\nWarning: .* consul-template .*\n$/,
      ),
    });
  });

  const swapIn = async (phase: Phase): Promise<void> => {
    const host = hosts.get(phase)!;
    const service = `app-${phase}`;
    if (phase !== 'passthrough') await step(phase);
    await untilPassing(gateway, service);
    const sides = {
      gateway: { http: gateway, dns: gateway.agent.ports.dns },
      // In final Consul hears of nothing, and the host's old agent asks Consul until it has ended.
      ...(phase !== 'final' && {
        Consul: { http: atConsul, dns: server.ports.dns },
        host: { dns: host.consul.ports.dns },
      }),
    };
    // One host also names gateways that are down, and most likely tries one of those first.
    const down = (phase === 'dual' ? [0, 1, 2] : []).map(
      (n) => `-gateway=http://127.0.0.1:${unused.port(n)}`,
    );
    const gaps = await gapsDuring(service, sides, async () => {
      await host.swap(...down);
      expect(await host.consul.exited()).toBe(0);
      if (phase === 'final') return;
      // In so small a pool its goodbye may reach only agents that have left, and Consul would keep the node as failed.
      await atConsul.put(`/v1/agent/force-leave/h-${phase}`);
      await atConsul.untilAnswer(
        '/v1/catalog/nodes',
        ({ text }) => !text.includes(`"Node":"h-${phase}"`),
        120_000,
      );
      if (phase !== 'passthrough') await gateway.json('/v1/grapevine/migration/verify', { kind: 'catalog' });
    });
    expect(gaps).toEqual([]);
    // Its token has moved too, or the change would not be published.
    expect((await ask<Checks>(host, 'agent/checks'))['ttl']).toMatchObject({
      Status: 'passing',
      Output: 'before',
    });
    await ask(host, 'agent/check/fail/ttl', {});
    await untilPassing(gateway, service, 0);
    if (phase !== 'final') await untilPassing(atConsul, service, 0);
  };

  test.each(phases.slice(0, -2))('in %s no watcher and no DNS client ever misses the instance', swapIn);

  test('the status counts the hosts, both catalogs are equal, and a second swap finds nothing to do', async () => {
    await until(async () =>
      (await gateway.cli('migrate', 'status')).stdout.includes(
        'Hosts: 5 swapped, 2 left: h-cutover, h-final\n',
      ),
    );
    await until(async () => (await gateway.cli('migrate', 'verify', '-kind=catalog')).code === 0);
    expect(await hosts.get('dual')!.run()).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('swapped already'),
    });
  });

  test("a session made at a light agent is on its node at Consul, and ends with the host's check", async () => {
    const host = hosts.get('dual')!;
    await ask(host, 'agent/check/pass/ttl', {});
    const { ID } = await ask<{ ID: string }>(host, 'session/create', { Checks: ['serfHealth', 'ttl'] });
    expect(await atConsul.json(`/v1/session/info/${ID}`)).toMatchObject([{ Node: 'grapevine-h-dual' }]);
    await ask(host, 'agent/check/fail/ttl', {});
    await atConsul.untilAnswer(`/v1/session/info/${ID}`, ({ text }) => text === '[]');
  });

  test('registrations, maintenance and TTLs survive an undo and the next swap, also those that are made while it runs', async () => {
    const host = hosts.get('local-reads')!;
    await ask(host, 'agent/service/deregister/app-local-reads', {});
    const Check = { CheckID: 'later', TTL: '1h' };
    await ask(host, 'agent/service/register', { Name: 'app-later', Tags: ['a'], Meta: { b: 'c' }, Check });
    await ask(host, 'agent/check/warn/later?note=slow', {});
    await ask(host, 'agent/service/maintenance/app-later?enable=true&reason=repairs', {});
    const expectKept = async (...more: readonly string[]): Promise<void> => {
      const services = await ask<object>(host, 'agent/services');
      expect(Object.keys(services).toSorted()).toEqual(['app-file-local-reads', 'app-later', ...more]);
      expect(services).toMatchObject({ 'app-later': { Tags: ['a'], Meta: { b: 'c' } } });
      expect(await ask<Checks>(host, 'agent/checks')).toMatchObject({
        later: { Status: 'warning', Output: 'slow' },
        '_service_maintenance:app-later': { Status: 'critical', Notes: 'repairs' },
      });
    };

    expect(await host.run('-undo')).toMatchObject({
      code: 0,
      stdout: expect.stringContaining('Wrote 1 service and 2 checks'),
    });
    await host.consul.restart();
    await expectKept();
    await gateway.untilAnswer(
      '/v1/health/service/app-later',
      ({ text }) => text.includes('repairs') && text.includes('"h-local-reads"'),
    );
    await atConsul.untilAnswer('/v1/catalog/nodes', ({ text }) => !text.includes('grapevine-h-local-reads'));

    // Consul's agent serves for three seconds after it was told to leave.
    const swapping = host.swap();
    await until(() => existsSync(join(host.consul.dataDir, 'agent.db')));
    await ask(host, 'agent/service/register', { Name: 'app-meanwhile' });
    await swapping;
    await expectKept('app-meanwhile');
    await untilPassing(gateway, 'app-meanwhile');
  });

  test("if Consul's agent refuses to leave, the light agent withdraws and the host is Consul's again", async () => {
    const host = await addHost('stays', { http_config: { block_endpoints: ['/v1/agent/leave'] } });
    expect(await host.run()).toMatchObject({
      code: 1,
      stdout: expect.stringContaining('the swap was withdrawn'),
    });
    await atConsul.untilAnswer('/v1/catalog/nodes', ({ text }) => !text.includes('grapevine-h-stays'));
    await ask(host, 'agent/check/warn/ttl?note=afterwards', {});
    await gateway.untilAnswer('/v1/health/service/app-stays', ({ text }) => text.includes('afterwards'));
  });

  test.each(phases.slice(-2))('in %s no watcher and no DNS client ever misses the instance', swapIn);
});
