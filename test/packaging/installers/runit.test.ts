import { consulRuns } from '../../support/consul-runs.ts';
import { expect, test } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { describeNeeding } from '../../support/tools.ts';
import { addService } from '../../site/installation.ts';
import { commandsIn } from '../../support/printed-commands.ts';
import { describeUnderSystemd, stepMsMax } from '../../site/under-systemd.ts';
import { inspect, type Inspector } from './inspector.ts';
import { gitlabPackage } from '../../site/installers.ts';

const { user, program, flags } = gitlabPackage;

async function follow(inspector: Inspector): Promise<void> {
  const { site, host } = inspector;
  const server = site.first;
  const said = await inspector.type('grapevine migrate init');
  expect(said).toContain('A dry run on this server has found nothing');
  expect(said).not.toContain('systemctl');
  const [copy = '', takePorts = '', toLocalReads = '', toCutover = '', finish = '', ...more] =
    commandsIn(said);
  expect(more).toEqual([]);

  await inspector.type(copy);
  const service = must(/give each server a service that runs this as (\S+), .*?: (.*)/.exec(said));
  addService(server.system, 'grapevine', must(service[1]), must(service[2]));
  await site.until('the gateway', async () => (await server.system.run('ss -Hlnt')).includes(':8311 '));
  await inspector.check();

  const told = await inspector.type(takePorts);
  addService(
    server.system,
    'consul',
    user,
    `${program} agent ${flags} ${must(/^ {2}('-hcl=.*)/m.exec(told))[1]}`,
  );
  await server.system.run(must(/kill -KILL \d+/.exec(told))[0]);
  await site.until('Consul', async () => (await server.system.run('ss -Hlnt')).includes(':18500 '));
  expect(said).toContain("send reloads to the gateway's service");
  inspector.reloads.set(server, 'sv hup grapevine');
  await inspector.step(takePorts);
  await inspector.step(toLocalReads);

  expect(said).toMatch(/"sv once", and a file named down.* Try it with -dry-run first/);
  await host.system.run(
    `sv once consul; touch /etc/service/consul/down; sudo -u ${user} grapevine swap -dry-run ${flags}`,
  );
  addService(host.system, 'grapevine', user, `grapevine swap ${flags}`);
  await site.until('the light agent', async () => {
    const { Stats } = await site.ask<{ Stats: object }>(host, 'GET /v1/agent/self');
    return 'grapevine' in Stats;
  });
  inspector.reloads.set(host, 'sv hup grapevine');
  await inspector.check();

  await inspector.step(toCutover);
  expect(await inspector.step(finish)).toContain('Consul can be turned off');
  expect(said).toContain("stop Consul's service on each server, and keep runsv from starting it again");
  await server.system.run('touch /etc/service/consul/down; sv -w 60 down consul');
  await inspector.check();
  await inspector.reboot();
  for (const { system } of site.all) await system.run(`! ${consulRuns}`);
  await site.until("GitLab's service", async () => {
    return (await site.ask<[]>(server, 'GET /v1/health/service/postgresql?passing')).length > 0;
  });
}

describeNeeding(['chpst'], 'under runit', () =>
  describeUnderSystemd("GitLab's package", 'with real Consul', () => {
    test(
      'is migrated by the steps that `migrate init` prints, reloads, and opens nothing',
      () => inspect(gitlabPackage, 1, follow),
      stepMsMax,
    );
  }),
);
