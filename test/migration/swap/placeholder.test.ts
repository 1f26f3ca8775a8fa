import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { loadAgentConfig } from '../../../compat/config/load-config.ts';
import { noOptions } from '../../../compat/config/load-options.ts';
import { publishing } from '../../../compat/light/attachment.ts';
import { failedHealth } from '../../../compat/light/stranded-hosts.ts';
import { SourceProxy } from '../../../migration/consul/proxy/source-proxy.ts';
import { watchConsulOff } from '../../../migration/fleet/consul-off.ts';
import { GatewaySessions } from '../../../migration/locks/gateway-sessions.ts';
import { SourceEntries } from '../../../migration/reverse/catalog/source-entries.ts';
import { lightAgentNode } from '../../../migration/reverse/rules/wanted-nodes.ts';
import { supervisionOf } from '../../../migration/swap/consul-process.ts';
import { beatFile } from '../../../migration/swap/placeholder-config.ts';
import { Placeholder } from '../../../migration/swap/placeholder.ts';
import { textOf } from '../../../migration/swap/processes.ts';
import { must } from '../../../src/kernel/assert.ts';
import { attachedHealth, isKeptNode } from '../../../src/state/catalog/attached-nodes.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import {
  consulOver,
  FakePhases,
  LiveGateway,
  partContext,
  ruleOf,
  sourceSettings,
} from '../../support/live-gateway.ts';
import { killPlaceholders, placeholdersIn } from '../../support/placeholder.ts';
import { takePortBlock } from '../../support/port-block.ts';
import {
  consulBinary,
  describeRealConsul,
  type RealConsul,
  startRealConsul,
} from '../../support/real-consul.ts';
import { apiRequest } from '../../support/state.ts';
import { until } from '../../support/until.ts';
import { serve } from '../../../migration/calls/calls.ts';
import { calls } from '../../../migration/calls/table.ts';

const directory = mkdtempSync(join(tmpdir(), 'grapevine-placeholder-'));
afterAll(() => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));

/** Attaches a host without services, by default a kept one. */
function attach(
  gateway: LiveGateway,
  generation: number,
  name: string,
  id: string,
  more = {},
): Promise<unknown> {
  const node = { node: name, id, address: '127.0.0.1', taggedAddresses: null, meta: null };
  const standing = {
    digest: undefined,
    tokenProblem: undefined,
    isBySecret: false,
    reconnect: undefined,
    keepsNode: true,
    hasOwnName: false,
    home: 'dc1',
    ...more,
  };
  return gateway.propose(publishing('attach', generation, { node, services: [], checks: [] }, standing));
}

test("a host's secret keeps a node at Consul, but only a token can claim one", async () => {
  const gateway = new LiveGateway();
  const isKeptAfter = async (generation: number, more: object): Promise<boolean> => {
    await attach(gateway, generation, 'host', 'id', more);
    return isKeptNode(gateway.view, 'host');
  };
  expect(await isKeptAfter(1, { keepsNode: false })).toBe(false);
  expect(await isKeptAfter(2, { isBySecret: true })).toBe(false);
  expect(await isKeptAfter(3, {})).toBe(true);
  expect(await isKeptAfter(4, { isBySecret: true })).toBe(true);
});

test('an agent whose parent is a supervisor would be restarted, and one that a shell has started would not', async () => {
  symlinkSync('/bin/sh', join(directory, 'runsv'));
  const restarterUnder = async (shell: string): Promise<string | undefined> => {
    const parent = spawn(shell, ['-c', 'sleep 60 & echo $!; wait']);
    const pid = await new Promise<number>((resolve) =>
      parent.stdout.once('data', (text) => resolve(Number(String(text)))),
    );
    return (await supervisionOf(pid).finally(() => process.kill(pid))).restarter;
  };
  expect([await restarterUnder(join(directory, 'runsv')), await restarterUnder('/bin/sh')]).toEqual([
    'runsv',
    undefined,
  ]);
});

// Without ACLs and TLS, so that nothing but its limit keeps the placeholder from writing.
describeRealConsul('a placeholder', () => {
  const [dataDir, id] = [join(directory, 'host'), randomUUID()];
  const file = (name: string): string => join(dataDir, 'placeholder', name);
  let server: RealConsul;
  let source: FleetClient;
  let ports: Awaited<ReturnType<typeof takePortBlock>>;
  let placeholder: Placeholder;
  const proxies: SourceProxy[] = [];

  beforeAll(async () => {
    [server, ports] = await Promise.all([startRealConsul(), takePortBlock()]);
    source = new FleetClient(server.url);
    mkdirSync(join(dataDir, 'serf'), { recursive: true });
    const flags = {
      node_name: 'host',
      data_dir: dataDir,
      bind_addr: '127.0.0.1',
      ports: { serf_lan: ports.port(0) },
      retry_join: [`127.0.0.1:${server.ports.serfLan}`],
    };
    const config = await loadAgentConfig({ ...noOptions, flags });
    if (!config.ok) throw new Error(JSON.stringify(config.error));
    placeholder = new Placeholder(config.value);
  }, 120_000);
  afterAll(async () => {
    placeholder.release();
    killPlaceholders(dataDir);
    for (const each of [source, ...proxies]) each.close();
    await server.stop();
    await ports.release();
  });

  const register = (more: object): Promise<unknown> =>
    source.json('/v1/catalog/register', { Node: 'host', ID: id, Address: '127.0.0.1', ...more });
  const checksOf = async (node: string): Promise<Record<string, string>> => {
    const all = await source.json<{ CheckID: string; Status: string }[]>(`/v1/health/node/${node}`);
    return Object.fromEntries(all.map(({ CheckID, Status }) => [CheckID, Status]));
  };
  const allOf = async (node: string): Promise<unknown> =>
    Promise.all([source.json(`/v1/catalog/node/${node}`), source.json(`/v1/health/node/${node}`)]);

  function contextOf(gateway: LiveGateway, phases = new FakePhases(), url = server.url) {
    const settings = sourceSettings(url);
    const proxy = new SourceProxy(gateway, settings);
    proxies.push(proxy);
    return { ...partContext(gateway, phases, settings, {}, proxy), consul: consulOver(proxy) };
  }

  /** Exports a kept host from a new gateway. Returns the problem that the status would show. */
  async function exported(
    name: string,
    nodeId: string,
    state: 'alive' | 'dead',
  ): Promise<string | undefined> {
    const gateway = new LiveGateway();
    await attach(gateway, 1, name, nodeId);
    serve(gateway, calls.hearsHost, () => state === 'alive');
    const health = failedHealth(must(attachedHealth(gateway.view, name)));
    if (state === 'dead') await gateway.propose({ kind: 'attached-node', op: 'fail', health });
    const entries = new SourceEntries({ gateway }, contextOf(gateway).consul);
    await entries.replaceNode(must(lightAgentNode(gateway.view, name)));
    return entries.refusals.problem;
  }

  test('whose member list a proxy refuses keeps its check, and the log says so once', async () => {
    const Checks = ['serfHealth', 'grapevine-health'].map((Name) => ({ Name, Status: 'passing' }));
    await register({ Node: 'unlisted', ID: '', Checks });
    const gateway = new LiveGateway();
    serve(gateway, calls.hearsHost, () => false);
    const context = contextOf(gateway);
    const refused = {
      kind: 'answer',
      status: 403,
      body: Buffer.from('Forbidden'),
      headers: {},
      header: () => undefined,
    } as const;
    const entries = new SourceEntries(
      context,
      consulOver({
        ask: (request) =>
          request.path === '/v1/agent/members' ? Promise.resolve(refused) : context.proxy.ask(request),
      }),
    );
    for (let n = 0; n < 2; n += 1)
      await entries.round(async () => expect(await entries.readUnmarking('unlisted')).toBeDefined());
    expect(gateway.complaints).toEqual([expect.stringContaining('/v1/agent/members')]);
    expect(await checksOf('unlisted')).toHaveProperty('grapevine-health');
  });

  test('that cannot run leaves no file', async () => {
    expect(await placeholder.prepare('/bin/false', id)).toContain('cannot run');
    expect(existsSync(file(''))).toBe(false);
  });

  test('without its limit would remove the services of its node', async () => {
    expect(await placeholder.prepare(consulBinary(), id)).toBeUndefined();
    await register({ Service: { Service: 'web' } });
    const {
      limits: _,
      checks: _guard,
      ...loud
    } = JSON.parse(readFileSync(file('consul.json'), 'utf8')) as Record<string, unknown>;
    writeFileSync(file('loud.json'), JSON.stringify(loud));
    const child = spawn(file('consul-placeholder'), ['agent', `-config-file=${file('loud.json')}`], {
      stdio: 'ignore',
    });
    const ended = new Promise((resolve) => child.once('exit', resolve));
    await source
      .untilAnswer('/v1/catalog/service/web', ({ text }) => text === '[]')
      .finally(() => child.kill('SIGKILL'));
    await ended;
  });

  test('is mute: it tries to sync, also after a reload, and changes nothing', async () => {
    await register({
      NodeMeta: { a: 'b' },
      Service: { Service: 'web' },
      Check: { Name: 'own', Status: 'passing' },
    });
    placeholder.record();
    placeholder.keepAlive();
    const attempts = (): number =>
      textOf(file('log')).match(/failed to sync remote state.*rate limit exceeded/g)?.length ?? 0;
    await until(() => attempts() >= 1);
    process.kill(must(placeholdersIn(dataDir)[0]), 'SIGHUP');
    await until(() => attempts() >= 2, 90_000);
    expect(await checksOf('host')).toEqual({ serfHealth: 'passing', own: 'passing' });
    expect(await source.json('/v1/catalog/node/host')).toMatchObject({
      Node: { Meta: { a: 'b' } },
      Services: { web: {} },
    });
  }, 180_000);

  test.each(['alive', 'dead'] as const)(
    "a host that is %s changes no other member's, server's or external node, and creates none",
    async (state) => {
      await source.json('/v1/catalog/register', {
        Node: 'external',
        Address: '127.0.0.9',
        Service: { Service: 'db' },
      });
      const { Node } = await source.json<{ Node: { ID: string } }>(`/v1/catalog/node/${server.nodeName}`);
      const all = (): Promise<unknown> =>
        Promise.all(['host', 'external', 'absent', server.nodeName].map(allOf));
      const before = await all();
      expect(await exported('host', randomUUID(), state)).toContain("is another host's");
      expect(await exported('external', randomUUID(), state)).toContain("is another host's");
      expect(await exported(server.nodeName, Node.ID, state)).toContain('is a server');
      // With the ID of another node, Consul would rename that one.
      expect(await exported('absent', id, state)).toEqual(
        state === 'dead' ? undefined : expect.stringContaining('no live member'),
      );
      expect(await all()).toEqual(before);
    },
  );

  test("a host gets no session on another host's node, which would outlive it", async () => {
    const create = async (nodeId: string): Promise<number> => {
      const gateway = new LiveGateway();
      await attach(gateway, 1, 'host', nodeId);
      const request = apiRequest('PUT', '/v1/session/create', { Node: 'host' });
      return (await new GatewaySessions(contextOf(gateway)).forward(request, new AbortController().signal))
        .status;
    };
    expect([await create(randomUUID()), await source.json('/v1/session/list')]).toEqual([500, []]);
    expect(await create(id)).toBe(200);
  });

  test("nothing is written for a dead host whose node Consul's agent may have again", async () => {
    const before = await allOf('host');
    expect(await exported('host', id, 'dead')).toBeUndefined();
    expect(await allOf('host')).toEqual(before);
  });

  test('that outlives its host does not keep the host passing or its sessions alive', async () => {
    const { ID } = await source.json<{ ID: string }>('/v1/session/create', { Node: 'host' });
    const session = (): Promise<unknown[]> => source.json(`/v1/session/info/${ID}`);
    expect(await exported('host', id, 'alive')).toBeUndefined();
    expect([await checksOf('host'), (await session()).length]).toEqual([
      { serfHealth: 'passing', 'grapevine-health': 'passing' },
      1,
    ]);
    await exported('host', id, 'dead');
    expect([(await checksOf('host'))['grapevine-health'], await session()]).toEqual(['critical', []]);
    await exported('host', id, 'alive');
    expect(await checksOf('host')).toEqual({ serfHealth: 'passing', 'grapevine-health': 'passing' });
  });

  test('a host keeps its node after a registration without an ID, and restores the ID', async () => {
    const nodeOf = async (): Promise<{ ID: string; Address: string }> =>
      (await source.json<{ Node: { ID: string; Address: string } }>('/v1/catalog/node/host')).Node;
    await source.json('/v1/catalog/register', { Node: 'host', Address: (await nodeOf()).Address });
    expect((await nodeOf()).ID).toBe('');
    expect([await exported('host', id, 'alive'), (await nodeOf()).ID]).toEqual([undefined, id]);
  });

  test('is not kept alive by starts that keep failing, and is again once one has succeeded', async () => {
    const isBeatenBy = async (keepAlive: () => void): Promise<boolean> => {
      placeholder.release();
      await delay(200);
      const before = textOf(beatFile(file('')));
      keepAlive();
      await delay(1500);
      return textOf(beatFile(file(''))) !== before;
    };
    const start = (): void => placeholder.keepAliveWhileStarting();
    for (let failed = 0; failed < 5; failed += 1) start();
    expect(await isBeatenBy(start)).toBe(false);
    expect(await isBeatenBy(() => placeholder.keepAlive())).toBe(true);
    expect(await isBeatenBy(start)).toBe(true);
  });

  test('may end only when all is final and Consul has been off for a minute, and then deletes its files', async () => {
    const isOffAfter = async (
      seconds: number,
      phase: 'cutover' | 'final',
      url: string,
      finished = [ruleOf('catalog', '', 'final')],
      prefix = '',
    ): Promise<boolean> => {
      const gateway = new LiveGateway();
      const context = contextOf(gateway, new FakePhases(...finished, ruleOf('kv', prefix, phase)), url);
      let [nowMs, asked] = [0, Promise.resolve<unknown>(undefined)];
      const clock = { ...gateway.clock, monoMs: () => nowMs };
      const { consul } = context;
      const ask = consul.ask.bind(consul);
      consul.ask = (request) => {
        const answer = ask(request);
        asked = answer;
        return answer;
      };
      const isOff = watchConsulOff(
        { ...context, gateway: Object.assign(new LiveGateway(), { clock }) },
        () => true,
      );
      for (; nowMs < seconds * 1000; nowMs += 20_000) {
        isOff();
        await asked;
        await new Promise(setImmediate);
      }
      return isOff();
    };
    const off = `http://127.0.0.1:${ports.port(1)}`;
    expect(
      await Promise.all([
        isOffAfter(80, 'final', server.url),
        isOffAfter(80, 'cutover', off),
        isOffAfter(40, 'final', off),
        isOffAfter(80, 'final', off, []),
        isOffAfter(80, 'final', off, undefined, 'app/'),
        isOffAfter(80, 'final', off),
      ]),
    ).toEqual([false, false, false, false, false, true]);
    placeholder.onConsulOff();
    await until(() => !existsSync(file('')));
    expect([placeholdersIn(dataDir), placeholder.isKept, existsSync(join(dataDir, 'serf'))]).toEqual([
      [],
      false,
      true,
    ]);
  });
});
