import { consulRuns } from '../../support/consul-runs.ts';
import { setTimeout as delay } from 'node:timers/promises';
import { expect } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { MachineClients } from '../../migration/in-place/machine-clients.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { commandsIn } from '../../support/printed-commands.ts';
import { onLoopback } from '../../site/networks.ts';
import { Operator } from '../../site/operator.ts';
import { securePackage } from '../../site/packaged.ts';
import { Site } from '../../site/site.ts';
import { describeUnderSystemd, inSteps } from '../../site/under-systemd.ts';

// The last release begins a migration in place under systemd. The playbook then upgrades one machine at a time.
for (const isFinished of [false, true])
  describeUnderSystemd(
    `a site that the last release has ${isFinished ? 'finished' : 'swapped'}`,
    'is upgraded while its clients run',
    () => steps(isFinished),
  );

function steps(isFinished: boolean): void {
  let site: Site;
  let operator: Operator;
  let clients: readonly MachineClients[] = [];
  let printed: readonly string[];
  const step = inSteps(
    async () => {
      const ofRelease = { hasLastRelease: true, logs: 'tmp/journals/upgrade' };
      site = new Site(
        { installer: securePackage, servers: 3, hosts: ['eu'], ...ofRelease },
        await onLoopback(),
      );
      operator = new Operator(site);
      await site.start();
      clients = site.all.map(({ name, api }) => new MachineClients(name, api));
      await Promise.all(clients.map((each) => each.start()));
    },
    async () => {
      await Promise.all(clients.map((each) => each.stop()));
      await site?.close();
    },
  );

  async function expectUnharmed(): Promise<void> {
    for (const { api } of site.servers)
      await eventually(async () => (await api.get('/v1/grapevine/ready')).status === 200);
    const { api } = must(site.servers[0]);
    for (const each of clients)
      expect([await each.holdsLock(api), await each.lostWrites(api)]).toEqual([true, []]);
  }

  /** A new report ends the ten minutes after a direct write. */
  async function finish(): Promise<void> {
    await operator.typeAsIs('grapevine migrate report -restart -reason swapped');
    await operator.type(must(printed.at(-2)));
    for (const line of commandsIn(await operator.type(must(printed.at(-1)))))
      if (line.includes('grapevine-consul') || isFinished) await operator.typeAsIs(line);
  }

  step('the last release leads the migration so far', async () => {
    const said = await operator.typeAsIs('grapevine migrate init');
    printed = commandsIn(said);
    const setting = /first set "(.*)" in the files of each server/.exec(said)?.[1];
    if (setting !== undefined)
      for (const { system } of site.servers) system.write('etc/consul.d/election.hcl', setting);
    for (const line of printed.slice(0, -2)) await operator.type(line);
    if (isFinished) await finish();
    await expectUnharmed();
  });

  step('the playbook upgrades one server at a time, which costs no write and no lock', async () => {
    const versions = (): Promise<readonly string[]> =>
      Promise.all(site.all.map(({ system }) => system.run('dpkg-query -W grapevine')));
    expect(new Set(await versions())).toEqual(new Set(['grapevine\t0.9.0']));
    site.installation.pack('99.0.0');
    let [isOver, downMax] = [false, 0];
    const watching = (async () => {
      for (; !isOver; await delay(100)) {
        const ready = site.servers.map(({ api }) => api.get('/v1/grapevine/ready').catch(() => undefined));
        downMax = Math.max(downMax, (await Promise.all(ready)).filter((each) => each?.status !== 200).length);
      }
    })();
    await operator
      .playbook('-e server_file=$PWD/grapevine-files/grapevine-agent.hcl')
      .finally(() => (isOver = true));
    await watching;
    expect(downMax).toBe(1);
    expect(new Set(await versions())).toEqual(new Set(['grapevine\t99.0.0']));
    await expectUnharmed();
  });

  step('the site takes the last step, and then restarts as `consul`', async () => {
    if (!isFinished) await finish();
    await operator.playbook('-e finish=true');
    for (const { system } of site.all) {
      await system.run(`systemctl restart consul; ! ${consulRuns}`);
      await expectUnharmed();
    }
  });
}
