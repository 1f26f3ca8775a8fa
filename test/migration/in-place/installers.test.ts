import { spawn, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { patientFlags } from '../../support/patience.ts';
import { consulBinary, describeRealConsul, withoutGrpc } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { loopbackSite, type Site } from '../../support/reference/site.ts';
import { LoneServer } from './lone-server.ts';

jest.setTimeout(240_000);

// These tests share their site, and each goes on from the one before.
describeRealConsul('a site with auto_encrypt, node identities, and the habits of public installers', () => {
  const [root, ofNode] = [randomUUID(), randomUUID()];
  const server = new LoneServer(root);
  const cwd = server.directory;
  const [program, ...first] = gatewayCommand();
  const swap = [...first, 'swap', '-keep-node', '-config-file=host.json'];
  const all = { ca_file: 'consul-agent-ca.pem', verify_outgoing: true, verify_server_hostname: true };
  const acl = { enabled: true, default_policy: 'deny' };
  const children: ChildProcess[] = [];
  let [api, host] = [] as unknown as [FleetClient, FleetClient];
  let site: Site;
  let output = '';

  function start(command: string, args: readonly string[]): void {
    const child = spawn(command, args, { cwd, env: { PATH: process.env['PATH'] } });
    for (const stream of [child.stdout, child.stderr]) stream.resume();
    for (const stream of command === program ? [child.stdout, child.stderr] : [])
      stream.on('data', (chunk) => (output += String(chunk)));
    children.push(child);
  }

  const onHost = (...flags: readonly string[]): Promise<CommandResult> =>
    runCommand(program, [...swap, ...flags], { cwd });
  const shows = (service: string, client = api): Promise<void> =>
    eventually(async () => (await client.json<[]>(`/v1/health/service/${service}?passing`)).length > 0);

  beforeAll(async () => {
    for (const words of ['ca create', 'cert create -server'])
      await runCommand(consulBinary(), ['tls', ...words.split(' ')], { cwd });
    await server.start({
      ...all,
      cert_file: 'dc1-server-consul-0.pem',
      key_file: 'dc1-server-consul-0-key.pem',
      verify_incoming: true,
      auto_encrypt: { allow_tls: true },
      acl: { ...acl, tokens: { master: root } },
      pid_file: 'consul.pid',
      services: [{ name: 'consul' }],
    });
    api = new FleetClient(server.url, { token: root });
    const token = { SecretID: ofNode, NodeIdentities: [{ NodeName: 'web', Datacenter: 'dc1' }] };
    await eventually(async () => (await api.put('/v1/acl/token', JSON.stringify(token))).status === 200);
    site = await loopbackSite();
    const { address } = await site.add('web');
    const config = {
      ...all,
      node_name: 'web',
      data_dir: 'host',
      bind_addr: address,
      client_addr: address,
      retry_join: [server.address],
      disable_update_check: true,
      ports: withoutGrpc(),
      auto_encrypt: { tls: true },
      acl: { ...acl, tokens: { agent: ofNode } },
      enable_local_script_checks: true,
      service: { name: 'db', token: root, check: { args: ['true'], interval: '1s', status: 'failing' } },
    };
    writeFileSync(join(cwd, 'host.json'), JSON.stringify(config));
    mkdirSync(join(cwd, 'services'));
    start(consulBinary(), [
      'agent',
      '-config-file=host.json',
      '-config-dir',
      'services',
      '-node-meta=rack:7',
    ]);
    host = new FleetClient(`http://${address}:8500`, { token: root });
    await shows('db');
  });

  afterAll(async () => {
    await Promise.all(children.map(async (child) => child.kill('SIGINT') && once(child, 'exit')));
    for (const each of [api, host]) each?.close();
    await server.stop();
    await site?.close();
  });

  test('the server is swapped with the file of `migrate init`, which names the port for hosts', async () => {
    expect(await server.run('migrate', 'init')).toMatch(
      /dry run .* has found nothing.*Hosts attach on TCP port 8310/s,
    );
    await server.swap();
    await server.run('migrate', 'run', '-to=mirror', '-yes');
  });

  test('a signal to the process in pid_file reloads both the gateway and Consul', async () => {
    const file = join(cwd, 'consul.json');
    const config = JSON.parse(readFileSync(file, 'utf8')) as { services: object[] };
    config.services.push({ name: 'cache', token: root });
    writeFileSync(file, JSON.stringify(config));
    const reloads = (): number => server.output.split('configuration reloaded').length;
    const before = reloads();
    process.kill(Number(readFileSync(join(cwd, 'consul.pid'), 'utf8')), 'SIGHUP');
    // In this phase Consul responds.
    await shows('cache');
    await eventually(() => Promise.resolve(reloads() > before));
    expect(await api.json('/v1/agent/services')).toHaveProperty('cache');
  });

  test("the host's swap names the directory and the flag that it lacks, and needs agent:write only for a leave", async () => {
    const { code, stderr } = await onHost('-dry-run');
    expect([code, stderr]).toEqual([3, expect.stringContaining('add -config-dir=services')]);
    expect(stderr).toContain('runs with -node-meta');
    swap.push('-config-dir=services', '-node-meta=rack:7');
    expect((await onHost('-dry-run', '-keep-node=false')).stderr).toContain('no token may make the agent');
  });

  test('a program that keeps changing its registration does not stop the swap, nor does the node identity', async () => {
    const register = (Port: number) =>
      host.put('/v1/agent/service/register', JSON.stringify({ Name: 'busy', Port }));
    const hasEnded = (): boolean => /replacing Consul's agent|Nothing was changed/.test(output);
    const { ID } = await host.json<{ ID: string }>('/v1/session/create', {});
    await host.put(`/v1/kv/lock?acquire=${ID}`);
    output = '';
    start(program, swap);
    for (let port = 1; !hasEnded(); port += 1) await register(port).catch(() => undefined);
    expect(output).not.toContain('Nothing was changed');
    await eventually(() => Promise.resolve(output.includes('this host is swapped')));
    expect(readFileSync(join(cwd, 'host/gateways.json'), 'utf8')).toContain(`https://${server.address}:8310`);
    await shows('db', host);
    expect(await host.json('/v1/kv/lock')).toMatchObject([{ Session: ID }]);
    expect((await host.get('/v1/unknown')).status).toBe(404);
  });

  test('the node identity is enough for the undo, and the service named consul does not stop the cutover', async () => {
    expect(await onHost('-undo', '-force')).toMatchObject({ code: 0 });
    await api.put('/v1/agent/force-leave/web?prune');
    await server.run('migrate', 'run', '-to=cutover', '-evidence=2s', '-yes', ...patientFlags);
  });
});

describeRealConsul(
  "a server of Nomad's reference set-up, whose files have a service and no agent token",
  () => {
    const root = randomUUID();
    const server = new LoneServer(root);
    const finding = (label: string): unknown =>
      expect.stringContaining(`${label}: these files give no agent token`);

    beforeAll(() =>
      server.start({
        acl: { enabled: true, default_policy: 'deny', tokens: { master: root } },
        service: { name: 'consul' },
      }),
    );
    afterAll(() => server.stop());

    test('has nothing to lose, until an agent token is set by API', async () => {
      expect(await server.command('migrate', 'init')).toMatchObject({ code: 0, stdout: finding('Warning') });
      const api = new FleetClient(server.url, { token: root });
      await api.put('/v1/agent/token/agent', JSON.stringify({ Token: root }));
      await eventually(async () => (await api.json<[]>('/v1/coordinate/nodes')).length > 0);
      api.close();
      expect(await server.command('migrate', 'init')).toMatchObject({ code: 3, stdout: finding('Loss') });
    });
  },
);
