import { readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { InPlaceSite } from './site.ts';

jest.setTimeout(300_000);

// These tests share their processes, and each goes on from the one before.
describeRealConsul('a migration in place of three servers that run the applications', () => {
  let site: InPlaceSite;
  const takeErrors = (): readonly string[] => site.servers.flatMap(({ clients }) => clients.errors.splice(0));

  beforeAll(async () => void (site = await InPlaceSite.start()));
  afterAll(() => site?.close());

  test('`migrate init` writes one file, prints no secret, and changes nothing when it is repeated', async () => {
    const init = (): Promise<string> => site.run(['migrate', 'init', `-out=${site.out}`]);
    const tokens = (): Promise<unknown[]> => site.servers[0].api.json('/v1/acl/tokens');
    const [before, said, file] = [await tokens(), await init(), join(site.out, 'grapevine-agent.hcl')];
    expect(said).toContain('It can be migrated in place');
    expect(statSync(file).mode & 0o777).toBe(0o600);
    const secrets = readFileSync(file, 'utf8').match(/(?<=(encrypt|token) += ")[^"]+/g) ?? [];
    expect(secrets.map((secret) => said.includes(secret))).toEqual([false, false]);
    expect(await init()).toContain(`Kept ${file}.`);
    expect(await tokens()).toHaveLength(before.length + 1);
  });

  test('gateways join without touching Consul, and no ports move before all have', async () => {
    const [first, ...others] = site.servers;
    await first.startGateway();
    expect(await first.swap('-take-ports', '-timeout=1ms')).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('1 of 3 gateways have joined'),
    });
    await Promise.all(others.map((server) => server.startGateway()));
    expect(await first.isGateway()).toBe(false);
  });

  test('the ports move on one server at a time, and the gateways serve no reads before all have', async () => {
    const [first, second, third] = site.servers;
    await first.beginMove('-take-ports');
    expect((await second.swap('-take-ports', '-timeout=1ms')).stderr).toContain(
      'the ports of consul-eu-1 are being moved',
    );
    await first.restartConsul();
    await second.move('-take-ports');
    await expect(site.migrate('local-reads')).rejects.toThrow(
      /servers-swapped.*Consul still has the client ports of consul-eu-3/s,
    );
    await third.move('-take-ports');
    for (const server of site.servers) expect(await server.isGateway()).toBe(true);
    await site.expectUnharmed();
    // Only an election of Consul may have failed a write.
    expect(takeErrors().filter((each) => !each.startsWith('500'))).toEqual([]);
  });

  test('after the cutover, backups are complete, an undo is refused, and a registration survives the rollback', async () => {
    const [first, second] = site.servers;
    await site.migrate('cutover');
    await site.expectUnharmed();
    expect((await first.api.get('/v1/snapshot')).status).toBe(200);
    expect((await first.swap('-undo', '-force')).stderr).toContain('go back first');
    await second.api.put('/v1/agent/service/register', '{"Name":"late"}');
    expect(await site.passing('late', second.api)).toEqual(['consul-eu-2']);
    await site.migrate('shadow');
    expect(await site.passing('late')).toEqual(['consul-eu-2']);
    await site.expectUnharmed();
  });

  test('`finish` needs no arguments, and without Consul a failing check releases its lock', async () => {
    const [first, second] = site.servers;
    await site.migrate('cutover');
    expect(await site.run(['migrate', 'finish', '-yes'])).toContain(
      `ssh ${first.machine.address} sudo grapevine swap -finish`,
    );
    await Promise.all(site.servers.map(({ consul }) => consul.kill()));
    await eventually(() =>
      Promise.resolve(second.machine.output().includes('Consul is off on this machine')),
    );
    await site.expectUnharmed();
    await second.api.put('/v1/agent/check/fail/service:db');
    await eventually(async () => !(await second.clients.holdsLock(first.api)));
    // Only an election of Consul may have failed a write.
    expect(takeErrors().filter((each) => !each.startsWith('500'))).toEqual([]);
  });

  test('servers that have lost their data wait until the operator founds again, and a backup brings it back', async () => {
    const [first, second] = site.servers;
    const archive = join(site.out, 'backup.tgz');
    await Promise.all(site.servers.map(({ clients }) => clients.stop()));
    await site.run(['snapshot', 'save', archive]);
    expect((await first.swap('-found')).stdout).toContain('Nothing was founded');
    for (const server of site.servers) await server.loseData();
    await Promise.all(site.servers.map((server) => server.startGateway()));
    await eventually(() => Promise.resolve(first.machine.output().includes('swap -found')));
    await expect(first.api.get('/v1/status/leader')).rejects.toThrow('ECONNREFUSED');

    expect((await second.swap('-found')).stderr).toContain('the data of a Consul server');
    rmSync(join(second.machine.dataDir, 'raft'), { recursive: true });
    // The other two still have Consul's data.
    expect((await second.swap('-found', '-timeout=3s')).stderr).toContain('not founded yet');
    for (const { machine } of site.servers)
      rmSync(join(machine.dataDir, 'raft'), { recursive: true, force: true });
    // The management token of Consul's files works, so nobody else can get the first one.
    await eventually(async () => (await site.command(['status'])).code === 0, 60_000);
    expect((await first.machine.client('').put('/v1/acl/bootstrap')).status).toBe(403);
    await site.run(['snapshot', 'restore', archive]);
    for (const { clients } of site.servers) expect(await clients.lostWrites(first.api)).toEqual([]);
  });
});
