import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { describeRealConsul } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { InPlaceSite } from './site.ts';

jest.setTimeout(300_000);

// These tests share their processes, and each goes on from the one before.
describeRealConsul("a restart of Consul that outlasts its gossip's patience", () => {
  let site: InPlaceSite;

  beforeAll(async () => {
    site = await InPlaceSite.start({ serverConfig: { gossip_lan: {} } });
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
      code: 0,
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
    expect(await second.swap('-take-ports')).toMatchObject({
      code: 3,
      stderr: expect.stringMatching(/^Loss: Consul has 5[\d,]+ keys.*ends these sessions.*"consul-eu-2"/m),
    });
    expect((await first.swap('-undo', '-dry-run')).stderr).toMatch(/^Warning: Consul has 5[\d,]+ keys/m);
  });
});
