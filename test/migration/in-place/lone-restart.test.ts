import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { FleetClient } from '../../support/fleet-client.ts';
import { consulBinary, describeRealConsul, withoutGrpc } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { loopbackSite, type Site } from '../../support/reference/site.ts';
import { LoneServer } from './lone-server.ts';

jest.setTimeout(180_000);

describeRealConsul("the only server, whose Consul has not yet written its host to Serf's snapshot", () => {
  const server = new LoneServer();
  const cwd = server.directory;
  let [api, host] = [] as unknown as [FleetClient, FleetClient];
  let site: Site;
  let agent: ChildProcess;
  let session = '';
  const file = join(cwd, 'data/serf/local.snapshot');

  beforeAll(async () => {
    await server.start({});
    site = await loopbackSite();
    const { address } = await site.add('web');
    const config = {
      node_name: 'web',
      data_dir: 'host',
      bind_addr: address,
      client_addr: address,
      retry_join: [server.address],
      disable_update_check: true,
      ports: withoutGrpc(),
    };
    writeFileSync(join(cwd, 'host.json'), JSON.stringify(config));
    agent = spawn(consulBinary(), ['agent', '-config-file=host.json'], { cwd, stdio: 'ignore' });
    [api, host] = [new FleetClient(server.url), new FleetClient(`http://${address}:8500`)];
    await eventually(async () => {
      ({ ID: session } = await host.json<{ ID: string }>('/v1/session/create', {}));
      return true;
    });
    await host.put(`/v1/kv/lock?acquire=${session}`);
  });

  afterAll(async () => {
    if (agent?.kill('SIGKILL')) await once(agent, 'exit');
    for (const each of [api, host]) each?.close();
    await server.stop();
    await site?.close();
  });

  test.each(['swap', 'undo'] as const)(
    "keeps the host's lock through the restart of its %s",
    async (step) => {
      // An event makes Serf write what it has buffered, which could otherwise bring the host back.
      await eventually(async () => {
        await api.put('/v1/event/fire/flush');
        return readFileSync(file, 'utf8').includes('alive: web ');
      });
      // Serf leaves the file like this if the host joins within half a second after an election.
      writeFileSync(file, readFileSync(file, 'utf8').replaceAll(/^alive: web .*\n/gm, ''));
      await server[step]();
      await eventually(async () => (await api.get('/v1/kv/lock')).status === 200);
      expect(await api.json('/v1/kv/lock')).toMatchObject([{ Session: session }]);
    },
  );

  test('a dry run says so if that file cannot be written', async () => {
    renameSync(file, `${file}.aside`);
    const { stderr } = await server.dryRun();
    expect(stderr).toMatch(/Loss: Consul may forget its hosts.*local\.snapshot/);
  });
});
