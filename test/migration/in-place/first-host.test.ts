import { spawn, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { FleetClient } from '../../support/fleet-client.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { patientFlags } from '../../support/patience.ts';
import { consulBinary, describeRealConsul, withoutGrpc } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { loopbackSite, type Site } from '../../support/reference/site.ts';
import { LoneServer } from './lone-server.ts';

jest.setTimeout(240_000);

describeRealConsul("a site with ACLs and Consul's default timing that was migrated without hosts", () => {
  const root = randomUUID();
  const acl = { enabled: true, default_policy: 'deny' };
  const server = new LoneServer(root);
  const children: ChildProcess[] = [];
  const clients: FleetClient[] = [];
  let site: Site;

  function start(program: string, ...args: readonly string[]): ChildProcess {
    const child = spawn(program, args, {
      cwd: server.directory,
      env: { PATH: process.env['PATH'] },
      stdio: 'ignore',
    });
    children.push(child);
    return child;
  }

  function clientOf(url: string): FleetClient {
    clients.push(new FleetClient(url, { token: root }));
    return clients.at(-1) as FleetClient;
  }

  beforeAll(async () => {
    site = await loopbackSite();
    await server.start({ acl: { ...acl, tokens: { master: root } }, performance: {} });
    await eventually(async () => (await clientOf(server.url).get('/v1/acl/policies')).status === 200);
    await server.swap();
  });

  afterAll(async () => {
    await Promise.all(children.map(async (child) => child.kill('SIGKILL') && once(child, 'exit')));
    for (const client of clients) client.close();
    await server.stop();
    await site?.close();
  });

  test("the swap's flag has shortened the election of the only server, whose files were not edited", async () => {
    expect(await clientOf(`http://${server.address}:18500`).json('/v1/agent/self')).toMatchObject({
      DebugConfig: { ConsulRaftHeartbeatTimeout: '2s' },
    });
  });

  test("its first host serves, although the host's image starts Consul's agent first", async () => {
    expect(
      await server.run('migrate', 'run', '-to=cutover', '-evidence=2s', '-yes', ...patientFlags),
    ).toContain('grapevine report diff before-cutover.json after-cutover.json');
    await server.run('migrate', 'finish', '-yes');
    await server.endConsul();

    const { address } = await site.add('web');
    const config = {
      node_name: 'web',
      data_dir: 'web',
      bind_addr: address,
      client_addr: address,
      retry_join: [server.address],
      disable_update_check: true,
      ports: withoutGrpc(),
      acl: { ...acl, tokens: { agent: root } },
      service: { name: 'web', token: root },
    };
    writeFileSync(join(server.directory, 'web.json'), JSON.stringify(config));
    const host = clientOf(`http://${address}:8500`);
    const agent = start(consulBinary(), 'agent', '-config-file=web.json');
    await eventually(async () => (await host.get('/v1/grapevine/ready')).status === 404);
    const swap = ['swap', '-keep-node', '-config-file=web.json'];
    expect([await server.run(...swap, '-dry-run'), agent.signalCode]).toEqual([
      expect.stringContaining('can be swapped'),
      null,
    ]);

    const light = start(...gatewayCommand(), ...swap);
    await eventually(async () => (await host.json<[]>('/v1/health/service/web?passing')).length > 0);
    expect(agent.signalCode).toBe('SIGKILL');

    // Consul's files are outdated from now on.
    light.kill('SIGALRM');
    await once(light, 'exit');
    const again = start(consulBinary(), 'agent', '-config-file=web.json');
    await eventually(async () => (await host.get('/v1/grapevine/ready')).status === 404);
    expect([await server.run(...swap).catch(String), again.signalCode]).toEqual([
      expect.stringContaining('would replace those of its light agent'),
      null,
    ]);
  });
});
