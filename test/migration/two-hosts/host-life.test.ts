import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand } from '../../support/agent-process.ts';
import { freeze } from '../../support/freeze.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { startLightAgent } from '../../support/light-agent-process.ts';
import { placeholdersIn } from '../../support/placeholder.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';
import { put, send, Site, tokens } from './site.ts';

const get = async (url: string): Promise<unknown> => (await send('GET', url))[1];
const passingAt = async (url: string): Promise<string> =>
  ((await get(`${url}/v1/health/service/web?passing`)) as { Node: { Node: string } }[])
    .map(({ Node }) => Node.Node)
    .join();

describeRealConsul('in the life of a host', () => {
  const site = new Site();
  const placeholders = (): readonly number[] => placeholdersIn(site.host.consul.dataDir);
  const untilMarked = (node: string): Promise<void> =>
    until(async () =>
      JSON.stringify(await get(`${site.server.url}/v1/health/node/${node}`)).includes('grapevine-health'),
    );

  beforeAll(async () => {
    await site.start(true);
    for (const phase of ['mirror', 'dual', 'shadow']) await site.step(phase);
  });
  afterAll(() => site.stop());

  test('one refusal names all that the running agent has and its files lack, and the printed keys cure it', async () => {
    const unsaved = {
      client_addr: '127.0.0.1 127.0.0.2',
      domain: 'corp',
      node_meta: { 'pod-name': 'consul-client-x' },
      ui: true,
    };
    site.configure({
      ...unsaved,
      disable_remote_exec: false,
      acl: { enabled: true, default_policy: 'allow', down_policy: 'allow', token_ttl: '1s' },
    });
    await site.startAgent();
    await put(`${site.url}/v1/agent/token/default`, { Token: tokens.narrow });
    site.configure(
      Object.fromEntries([...Object.keys(unsaved), 'disable_remote_exec'].map((key) => [key, undefined])),
    );
    const { code, stderr } = await site.host.run('-keep-node');
    expect(code).toBe(3);
    for (const text of [
      'domain = "corp',
      'http = "127.0.0.1 127.0.0.2"',
      '"pod-name" =',
      'set acl.tokens.default',
      "Warning: this host's UI",
      'Warning: this host has a watch of events',
    ])
      expect(stderr).toContain(text);
    const keys = `${stderr.match(/^ {2}.*/gm)?.join('\n')}\nacl { tokens { default = "${tokens.narrow}" } }`;
    const again = await site.host.run('-keep-node', '-dry-run', `-hcl=${keys}`);
    expect(again.stderr.match(/^(Loss|Error|==>).*/gm)).toEqual([expect.stringContaining('"consul exec"')]);
  });

  test("assess names the clients and the catalog sync of Consul's Helm chart", async () => {
    await put(`${site.server.url}/v1/catalog/register`, {
      Node: 'k8s-sync',
      Address: '127.0.0.1',
      NodeMeta: { 'external-source': 'kubernetes' },
    });
    await until(async () =>
      JSON.stringify(await get(`${site.server.url}/v1/catalog/nodes`)).includes('pod-name'),
    );
    const [command, ...first] = gatewayCommand();
    const { stdout, stderr } = await runCommand(command, [
      ...first,
      'assess',
      `-from=${site.server.url}`,
      '-watch=0s',
    ]);
    expect((stdout + stderr).replaceAll(/\s+/g, ' ')).toMatch(
      /Helm chart runs the client agent on 1 node.*"k8s-sync". It needs gRPC/,
    );
    await site.startAgent();
    await until(async () => (await passingAt(site.server.url)) === 'web-1');
    await site.swap();
  });

  test("in shadow a gateway's client reads its own registration too, and none fails while Consul hangs", async () => {
    for (const [Name, url] of Object.entries({ a: site.url, b: site.balancer })) {
      await put(`${url}/v1/agent/service/register`, { Name });
      expect(await get(`${url}/v1/health/service/${Name}`)).toHaveLength(1);
      await freeze(site.server.pid);
      await put(`${url}/v1/agent/service/deregister/${Name}`).finally(() =>
        process.kill(site.server.pid, 'SIGCONT'),
      );
      await until(async () => JSON.stringify(await get(`${url}/v1/health/service/${Name}`)) === '[]');
    }
    await site.step('local-reads');
  });

  test('a placeholder that hangs, or has other settings, is replaced, and a session on a probe outlasts that', async () => {
    const { ID } = (await put(`${site.url}/v1/session/create`, {
      Checks: ['serfHealth', 'service:web'],
    })) as { ID: string };
    for (const spoil of [
      (pid: number) => process.kill(pid, 'SIGSTOP'),
      () => site.configure({ encrypt_verify_incoming: true }),
    ]) {
      await site.stopAgent('SIGALRM');
      const before = must(placeholders()[0]);
      spoil(before);
      await site.agent.restart();
      await until(() => {
        const running = placeholders();
        return running.length === 1 && running[0] !== before;
      });
    }
    expect(await get(`${site.server.url}/v1/session/info/${ID}`)).toHaveLength(1);
  });

  test('a light agent that cannot start does not keep its placeholder alive', async () => {
    await site.stopAgent('SIGALRM');
    const beat = (): string => readFileSync(join(site.host.consul.dataDir, 'placeholder/beat'), 'utf8');
    const before = beat();
    const missing = join(site.host.consul.dataDir, 'missing/file');
    for (const keys of [`pid_file = "${missing}"`, `addresses { http = "unix://${missing}" }`])
      expect([(await site.host.run(`-hcl=${keys}`)).code, beat()]).toEqual([1, before]);
  });

  test('after a restart under another name, Consul has the host under that name alone', async () => {
    site.configure({ node_name: 'web-2' });
    await site.agent.restart();
    await until(async () => (await passingAt(site.server.url)) === 'web-2');
    await untilMarked('web-2');
    expect(await get(`${site.server.url}/v1/catalog/node/web-1`)).toBeNull();
  });

  test('after an outage in which the host has failed, no instance passes before its probe has', async () => {
    await site.killHost();
    await until(async () => (await passingAt(site.balancer)) === '');
    site.setHealth('starting');
    await site.agent.restart();
    expect(await passingAt(site.balancer)).toBe('');
    site.setHealth(200);
  });

  test('force-leave removes a dead host on both sides, and with prune a plain light agent gets its name', async () => {
    await site.killHost();
    await until(async () =>
      JSON.stringify(await get(`${site.balancer}/v1/health/node/web-2`)).includes('not live'),
    );
    await put(`${site.balancer}/v1/agent/force-leave/web-2?prune`);
    for (const url of [site.server.url, site.balancer])
      expect(await get(`${url}/v1/catalog/service/web`)).toEqual([]);
    await until(
      async () => !JSON.stringify(await get(`${site.server.url}/v1/agent/members`)).includes('web-2'),
    );
    const plain = await startLightAgent([site.balancer], { config: { node_name: 'web-2' } });
    await untilMarked('web-2').finally(() => plain.kill().then(() => plain.stop()));
  });

  test("a dead light agent does not hide a host of its name that was rebuilt with Consul's agent", async () => {
    await put(`${site.balancer}/v1/agent/force-leave/web-1?prune`);
    const old = await startLightAgent([site.balancer], { config: { node_name: 'web-1' } });
    await old.kill().then(() => old.stop());
    await until(async () =>
      JSON.stringify(await get(`${site.balancer}/v1/health/node/web-1`)).includes('not live'),
    );
    rmSync(site.host.consul.dataDir, { recursive: true });
    site.configure({ node_name: 'web-1', node_id: undefined });
    await site.host.consul.restart();
    await until(async () => (await passingAt(site.balancer)) === 'web-1');
    expect(JSON.stringify(await get(`${site.balancer}/v1/agent/members`))).not.toContain('web-1');
  });
});
