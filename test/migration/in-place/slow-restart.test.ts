import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { InPlaceSite } from './site.ts';

jest.setTimeout(300_000);

// These tests share their processes, and each goes on from the one before.
describeRealConsul("a restart of Consul that outlasts its gossip's patience", () => {
  let site: InPlaceSite;

  async function setCleanup(CleanupDeadServers: boolean): Promise<void> {
    const [{ api }, path] = [site.servers[1], '/v1/operator/autopilot/configuration'];
    await api.json(path, { ...(await api.json<object>(path)), CleanupDeadServers });
  }

  beforeAll(async () => {
    site = await InPlaceSite.start({ serverConfig: { gossip_lan: {} } });
    // Otherwise a session without checks ends too, if one of autopilot's rounds falls into the outage.
    await setCleanup(false);
    await site.run(['migrate', 'init', `-out=${site.out}`]);
    await Promise.all(site.servers.map((server) => server.startGateway()));
  });
  afterAll(() => site?.close());

  test('is named afterwards by the sessions that it has ended, once', async () => {
    const [first, second] = site.servers;
    await first.api.json('/v1/session/create', { Name: 'unchecked', Checks: [], NodeChecks: [] });
    await first.beginMove('-take-ports');
    await first.consul.kill();
    await eventually(async () => !(await first.clients.holdsLock(second.api)));
    await first.restartConsul();
    expect(await first.swap('-take-ports')).toMatchObject({
      code: 4,
      stderr: expect.stringMatching(/^Warning: these sessions have ended .*: "consul-eu-1" \(\w{8}\)\. /),
    });
    expect(await first.swap('-take-ports')).toMatchObject({ code: 0, stderr: '' });
  });

  test('is named beforehand where the store is large, and needs -force while a session would end', async () => {
    const [first, second] = site.servers;
    expect((await second.swap('-take-ports', '-dry-run')).stderr).not.toContain('count this one as failed');
    for (let batch = 0; batch < 800; batch += 1) {
      const keys = Array.from({ length: 64 }, (_, at) => `bulk/${batch}/${at}`);
      await second.api.json(
        '/v1/txn',
        keys.map((Key) => ({ KV: { Verb: 'set', Key, Value: 'eA==' } })),
      );
    }
    await second.api.json('/v1/session/create', { Name: 'unchecked', Checks: [], NodeChecks: [] });
    expect(await second.swap('-take-ports')).toMatchObject({
      code: 3,
      stderr: expect.stringMatching(/^Loss: Consul has 5[\d,]+ keys.*ends these sessions.*"consul-eu-2"/m),
    });
    expect((await first.swap('-undo', '-dry-run')).stderr).toMatch(/^Warning: Consul has 5[\d,]+ keys/m);
  });

  test("may outlast a session's TTL, and the command says so, also if the session's name begins with grapevine", async () => {
    const [, second] = site.servers;
    const session = { Name: 'grapevine-backup', TTL: '1h', Checks: [], NodeChecks: [] };
    await second.api.json('/v1/session/create', session);
    expect((await second.swap('-take-ports', '-dry-run')).stderr).toMatch(
      /^Warning: programs on this machine cannot renew .*TTL: "grapevine-backup" \(\w{8}\)\. /m,
    );
  });

  test('ends a session without checks only if autopilot removes dead servers, and the command says so beforehand', async () => {
    const [first, second] = site.servers;
    const losses = async (): Promise<string | undefined> =>
      /^Loss: .*/m.exec((await second.swap('-take-ports', '-dry-run')).stderr)?.[0];
    expect(await losses()).not.toContain('"unchecked"');
    await setCleanup(true);
    expect(await losses()).toMatch(/"unchecked".*autopilot set-config -cleanup-dead-servers=false/);
    await second.consul.kill();
    await eventually(
      async () => (await first.api.json<unknown[]>('/v1/session/node/consul-eu-2')).length === 0,
    );
  });
});
