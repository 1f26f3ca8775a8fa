import { readFileSync } from 'node:fs';
import { expect } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { commandsOf } from '../../support/manual.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { MachineClients } from '../../migration/in-place/machine-clients.ts';
import { commandsIn } from '../../support/printed-commands.ts';
import { onLoopback } from '../../site/networks.ts';
import { Operator } from '../../site/operator.ts';
import { securePackage } from '../../site/packaged.ts';
import { Site, type Machine } from '../../site/site.ts';
import { describeUnderSystemd, inSteps } from '../../site/under-systemd.ts';

const ownFile = '/etc/grapevine-agent.hcl';
const manual = (text: string, page = 'after-the-migration'): string =>
  commandsOf(page, text).replaceAll('sudo ', '');
const isReady = async ({ api }: Machine): Promise<boolean> =>
  (await api.get('/v1/grapevine/ready')).status === 200;

// The years after a migration in place, by the commands of the manual. Each test goes on from the one before.
describeUnderSystemd('a site with TLS and ACLs', 'runs without Consul', () => {
  let site: Site;
  let operator: Operator;
  const clients = new Map<Machine, MachineClients>();
  const gone: MachineClients[] = [];
  const first = (): Machine => must(site.servers[0]);
  const applications = (): Promise<readonly string[]> =>
    Promise.all([...clients.keys()].map(({ system }) => system.run('systemctl show -p MainPID application')));
  const asOperator = async (script: string): Promise<string> => {
    const result = await operator.terminal.shell(first(), script);
    expect(result).toMatchObject({ code: 0 });
    return result.stdout;
  };

  async function startClients(machine: Machine): Promise<void> {
    await eventually(async () => (await machine.api.put('/v1/kv/up')).status === 200);
    const started = new MachineClients(machine.name, machine.api);
    clients.set(machine, started);
    await started.start();
  }

  async function expectUnharmed(): Promise<void> {
    for (const server of site.servers) await eventually(() => isReady(server));
    for (const each of clients.values()) expect(await each.holdsLock(first().api)).toBe(true);
    for (const each of [...clients.values(), ...gone]) expect(await each.lostWrites(first().api)).toEqual([]);
  }

  async function onEach(script: string): Promise<void> {
    for (const machine of site.all) {
      await machine.system.run(`cd /var/cache\n${script}`);
      await expectUnharmed();
    }
  }

  /** A machine that never had Consul. Its agent does not run yet. */
  async function add(name: string): Promise<Machine> {
    const machine = await site.add(name, name.startsWith('server') ? 'server' : 'host');
    await machine.system.run(`cd /var/cache\n${manual('dpkg -i grapevine-')}`);
    site.configure(machine);
    machine.system.write('etc/consul.d/consul.hcl', 'data_dir = "/opt/consul"\n');
    if (machine.isServer) machine.system.write(ownFile, readFileSync(first().system.path(ownFile)));
    return machine;
  }

  const step = inSteps(
    async () => {
      const logs = 'tmp/journals/afterwards';
      site = new Site({ installer: securePackage, servers: 3, hosts: ['eu'], logs }, await onLoopback());
      operator = new Operator(site);
      await site.start();
      for (const machine of site.all) await startClients(machine);
    },
    async () => {
      await Promise.all([...clients.values()].map((each) => each.stop()));
      await site?.close();
    },
  );
  let printed: readonly string[];
  let spare: Machine;

  step(
    'before `finish` no machine takes the last step, a new host starts swapped, and a new server refuses',
    async () => {
      printed = commandsIn(await operator.type('grapevine migrate init'));
      for (const line of printed.slice(0, -1)) await operator.type(line);
      for (const { system } of [first(), must(site.hosts[0])]) {
        expect(await system.command('grapevine swap -finish')).toMatchObject({
          code: 3,
          stderr: expect.stringContaining('migrate finish'),
        });
        expect((await system.command('dpkg -i /var/cache/consul-by-grapevine-*.deb')).stderr).toContain(
          'Nothing was changed',
        );
      }
      const host = await add('host-2');
      await host.system.run(manual('enable --now consul'));
      await startClients(host);
      spare = await add('server-4');
      await spare.system.run(manual('enable --now consul'));
      await eventually(
        async () => (await spare.system.run('systemctl show --value -p ExecMainStatus consul')) === '3',
      );
      expect(await spare.system.run('journalctl -u consul')).toContain('the migration is not finished');
      site.servers.pop();
      await expectUnharmed();
    },
  );

  step(
    'the last step keeps locks and dependent units, and goes back if the agent does not start',
    async () => {
      const before = await applications();
      const last = commandsIn(await operator.type(must(printed.at(-1))));
      for (const line of last.slice(0, -2)) await operator.type(line);
      const { system } = must(site.servers[1]);
      system.write(
        'etc/systemd/system/consul.service.d/zzzz-broken.conf',
        '[Service]\nExecStartPost=/bin/false\n',
      );
      expect((await system.command(manual('swap -finish'))).code).toBe(1);
      await system.run(
        'rm /etc/systemd/system/consul.service.d/zzzz-broken.conf; systemctl is-active grapevine-agent',
      );
      await expectUnharmed();
      await operator.playbook(`-e finish=true`);
      await onEach(manual('swap -finish'));
      for (const each of site.all)
        await each.system.run('systemctl is-active consul; ! systemctl is-active grapevine-agent');
      expect(await applications()).toEqual(before);
    },
  );

  step("our package replaces Consul's, and restarts, reloads and new certificates cost no lock", async () => {
    await onEach(
      `${manual('rpm -U')}\nconsul version | grep -q Consul; test -L /usr/bin/consul; consul validate /etc/consul.d`,
    );
    expect(
      (await first().system.command('runuser -u consul -- consul agent -config-dir=/etc/consul.d')).stderr,
    ).toContain('Raft data');
    site.installation.issueCertificate('dc1');
    for (const server of site.servers) {
      site.configure(server);
      await server.system.run('cp /opt/grapevine/deploy/fleet/history.hcl /etc/consul.d');
    }
    await onEach(manual('systemctl reload consul'));
    expect((await first().api.get('/v1/grapevine/history/kv/up')).status).toBe(200);
  });

  step('an upgrade restarts consul.service, and a boot starts no Consul', async () => {
    const pid = (): Promise<string> => first().system.run('systemctl show -p MainPID consul');
    const before = await pid();
    site.installation.pack('99.0.0');
    await operator.playbook('-e server_file=$PWD/grapevine-files/grapevine-agent.hcl');
    expect(await pid()).not.toBe(before);
    await expectUnharmed();
    const host = must(site.hosts[0]);
    await host.system.boot();
    await eventually(async () => (await host.api.put('/v1/kv/up')).status === 200);
    await host.system.run('systemctl is-active application; ! grep -qx consul /proc/[0-9]*/comm');
    if (!(await must(clients.get(host)).holdsLock(first().api))) await clients.get(host)?.start();
  });

  step('a machine that never had Consul replaces a dead server, and the group grows to five', async () => {
    const dead = must(site.servers.pop());
    await clients.get(dead)?.stop();
    gone.push(must(clients.get(dead)));
    clients.delete(dead);
    await dead.system.crash();
    site.servers.push(spare);
    await spare.system.run(manual('enable --now consul'));
    const group = async (): Promise<{ Name: string; FailureTolerance: number }> =>
      must((await first().api.json<{ Name: string; FailureTolerance: number }[]>('/v1/grapevine/groups'))[0]);
    await eventually(
      async () =>
        (await asOperator('grapevine group list')).includes(spare.name) &&
        (await group()).FailureTolerance === 1,
    );
    for (const name of ['server-5', 'server-6'])
      await (await add(name)).system.run(manual('enable --now consul'));
    await expectUnharmed();
    await asOperator(manual('group resize', 'replace-a-server').replace('GROUP', (await group()).Name));
    await eventually(async () => (await group()).FailureTolerance === 2);
    await expectUnharmed();
  });

  step(
    'after the loss of all servers they wait for the operator, and the backup brings the data back',
    async () => {
      await Promise.all([...clients.values()].map((each) => each.stop()));
      await first().system.run(`echo CONSUL_HTTP_TOKEN=${site.tokens.root} >/etc/grapevine.d/snapshot.env
      ${manual('grapevine-snapshot.timer', 'backup-and-restore')}
      systemctl start grapevine-snapshot; cp /var/lib/grapevine-snapshots/$(ls /var/lib/grapevine-snapshots | tail -n 1) /root/grapevine.tgz`);
      for (const { system } of site.servers.splice(3)) await system.crash();
      await Promise.all(
        site.servers.map(({ system }) =>
          system.run('systemctl kill -s KILL consul; systemctl stop consul; rm -r /var/lib/grapevine-agent'),
        ),
      );
      await Promise.all(site.servers.map(({ system }) => system.run('systemctl start consul')));
      await eventually(async () =>
        (await first().system.run('journalctl -u consul -n 20')).includes('swap -found'),
      );
      await expect(first().api.get('/v1/kv/up')).rejects.toThrow(/ECONNREFUSED/);
      await first().system.run(manual('swap -found', 'backup-and-restore'));
      await eventually(async () => (await first().api.get('/v1/status/leader')).status === 200);
      // The site has a management token in Consul's files, which the manual puts in place of the first line.
      await asOperator(commandsOf('backup-and-restore', 'acl bootstrap').replace(/^export .*/m, 'cd /root'));
      for (const each of [...clients.values(), ...gone])
        expect(await each.lostWrites(first().api)).toEqual([]);
      for (const { api } of site.all)
        await eventually(async () => (await api.put('/v1/kv/up')).status === 200);
    },
  );
});
