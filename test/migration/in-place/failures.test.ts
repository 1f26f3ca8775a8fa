import { randomBytes, randomUUID } from 'node:crypto';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand } from '../../support/agent-process.ts';
import { gatewayCommand } from '../../support/gateway-process.ts';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';
import { InPlaceSite, type Server } from './site.ts';

jest.setTimeout(400_000);

// These tests share their processes, and each goes on from the one before.
describeRealConsul('a migration in place, with a host and failures', () => {
  const defaultToken = randomUUID();
  let site: InPlaceSite;
  let host: Machine;
  const swapHost = [...gatewayCommand(), 'swap', '-keep-node', '-config-dir=.'];
  const isReady = async ({ api }: Machine | Server): Promise<boolean> =>
    (await api.get('/v1/grapevine/ready')).status === 200;

  /** The machine's service and lock are gone, and the other two serve. */
  async function expectDeath(): Promise<void> {
    const [first, second, third] = site.servers;
    await Promise.all([third.consul.kill(), third.gateway?.kill()]);
    for (const { api } of [first, second])
      await eventually(
        async () => !(await third.clients.holdsLock(api)) && (await site.passing('db', api)).length === 2,
        120_000,
      );
    await site.expectUnharmed([first, second]);
  }

  async function reboot(server: Server): Promise<void> {
    await server.startGateway();
    await server.restartConsul();
    await eventually(async () => (await site.passing('db', server.api)).length === 3, 120_000);
    await server.clients.start();
  }

  beforeAll(async () => {
    site = await InPlaceSite.start({
      hosts: ['eu'],
      serverConfig: { acl: { enable_token_persistence: true } },
    });
    host = site.fleet.machine('web-1');
    await site.servers[0].api.json('/v1/acl/token', {
      SecretID: defaultToken,
      Policies: [{ Name: 'global-management' }],
    });
    for (const { api } of site.servers)
      await api.put('/v1/agent/token/default', JSON.stringify({ Token: defaultToken }));
    await site.run(['migrate', 'init', `-out=${site.out}`]);
  });
  afterAll(() => site?.close());

  test("a gateway with Consul's gossip key is refused, and so is a host before the servers", async () => {
    const [first] = site.servers;
    const { encrypt } = JSON.parse(readFileSync(join(host.directory, 'consul.json'), 'utf8')) as {
      encrypt: string;
    };
    first.machine.write('own/key.json', JSON.stringify({ encrypt, grapevine: {} }));
    expect(await first.swap('-config-file=own/key.json', '-force')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("the gateway has Consul's gossip key"),
    });
    expect(await runCommand('env', ['-C', host.directory, ...swapHost])).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('swap the servers first'),
    });
  });

  test('a gateway that has crashed in the middle of a move completes it, and an undo gives the ports back', async () => {
    const [first, second, third] = site.servers;
    await Promise.all(site.servers.map((server) => server.startGateway()));
    await first.beginMove('-take-ports');
    await first.gateway?.kill();
    await first.startGateway();
    expect(await first.isGateway()).toBe(false);
    await first.restartConsul();
    await second.move('-take-ports');
    await second.move('-undo');
    expect(await second.isGateway()).toBe(false);
    for (const server of [second, third]) await server.move('-take-ports');
    await site.expectUnharmed();
  });

  test("a key that a script installs goes to Consul's keyring, and not to that of the gateways", async () => {
    const Key = randomBytes(32).toString('base64');
    const { api } = site.servers[0];
    await api.ask('POST', '/v1/operator/keyring', JSON.stringify({ Key }));
    expect(readFileSync(join(host.dataDir, 'serf/local.keyring'), 'utf8')).toContain(Key);
    expect(await site.run(['keyring', 'list'])).not.toContain(Key);
  });

  test("a host finds its gateways, and does not get the servers' default token", async () => {
    await site.migrate('local-reads');
    await host.start(swapHost, () => isReady(host));
    for (const { machine } of site.servers)
      expect((await machine.client().put('/v1/kv/open')).status).toBe(200);
    expect((await host.client().put('/v1/kv/open')).status).toBe(403);
    expect(await site.passing('web')).toEqual(['web-1']);
  });

  test('when the Consul of one server dies, replication and the host move to another', async () => {
    const copier = async (through: Server): Promise<string> =>
      (await through.api.json<{ runner: string }>('/v1/grapevine/migration/status')).runner;
    const name = await copier(site.servers[0]);
    const [dead, other] = [true, false].map((isCopier) =>
      site.servers.find(({ machine }) => (machine.name === name) === isCopier),
    );
    await must(dead).consul.kill();
    await eventually(async () => (await copier(must(other))) !== name, 60_000);
    await eventually(async () => (await host.api.put('/v1/kv/moved')).status === 200, 60_000);
    await eventually(async () => !(await must(dead).clients.holdsLock(must(other).api)), 120_000);
    await must(dead).restartConsul();
    await eventually(async () => (await must(dead).api.put('/v1/kv/back')).status === 200, 60_000);
    await must(dead).clients.start();
    expect(await must(dead).clients.lostWrites(host.api)).toEqual([]);
  });

  test('after the cutover a dead machine loses its lock, and the other two roll back', async () => {
    await site.migrate('cutover');
    await expectDeath();
    expect(await site.migrate('shadow', '-without=consul-eu-3', '-reason=dead')).toContain('In phase shadow');
    await site.expectUnharmed(site.servers.slice(0, 2));
    await reboot(site.servers[2]);
  });

  test('after `finish` too, and all start again without Consul and its data', async () => {
    await site.migrate('cutover');
    await site.run(['migrate', 'finish', '-yes']);
    for (const { consul, machine } of site.servers) {
      await consul.kill();
      await eventually(() => Promise.resolve(machine.output().includes('Consul is off on this machine')));
      rmSync(machine.dataDir, { recursive: true });
    }
    await expectDeath();
    const [, , third] = site.servers;
    await third.startGateway();
    await host.kill();
    await host.restart();
    await eventually(async () => (await site.passing('db', host.api)).length === 3);
    expect((await third.machine.client().put('/v1/kv/open')).status).toBe(200);
    expect((await third.machine.client('anonymous').put('/v1/kv/open')).status).toBe(403);
    expect((await host.client().put('/v1/kv/open')).status).toBe(403);
  });
});
