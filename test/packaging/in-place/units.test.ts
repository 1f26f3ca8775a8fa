import { consulRuns } from '../../support/consul-runs.ts';
import { readFileSync } from 'node:fs';
import { expect } from '@jest/globals';
import { must } from '../../../src/kernel/assert.ts';
import { commandsOf } from '../../support/manual.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { MachineClients } from '../../migration/in-place/machine-clients.ts';
import { commandsIn } from '../../support/printed-commands.ts';
import type { Facts, Installer } from '../../site/installer.ts';
import { onLoopback } from '../../site/networks.ts';
import { Operator } from '../../site/operator.ts';
import { securePackage } from '../../site/packaged.ts';
import { Site, type Machine } from '../../site/site.ts';
import { describeUnderSystemd, inSteps } from '../../site/under-systemd.ts';

/** Older guides have this line. If it ran during a swap, the gateway would leave. */
const leaveAtStop = ({ address, rootToken }: Facts): string =>
  `[Service]\nExecStop=/usr/bin/consul leave -http-addr=https://${address}:8501 -ca-file=/etc/consul.d/ca.pem -tls-server-name=localhost -token=${rootToken}\n`;
const installer: Installer = {
  ...securePackage,
  files: (facts) => ({
    ...securePackage.files(facts),
    ...(facts.isServer && { '/etc/systemd/system/consul.service.d/leave.conf': leaveAtStop(facts) }),
  }),
};
const ownFile = '/etc/grapevine-agent.hcl';
const manual = (text: string, page = 'after-the-migration'): string =>
  commandsOf(page, text).replaceAll('sudo ', '');
const isReady = async ({ api }: Machine): Promise<boolean> =>
  (await api.get('/v1/grapevine/ready')).status === 200;

const dropIns = '/etc/systemd/system/grapevine-consul.service.d';
const preventStart = `mkdir ${dropIns}; printf '[Service]\\nLimitNOFILE=100\\n' >${dropIns}/limit.conf`;
const isGateway = async ({ api }: Machine): Promise<boolean> =>
  (await api.get('/v1/grapevine/ready')).status !== 404;
/** The runbook has other names for machines and local files. */
const isInRunbook = (line: string): boolean =>
  readFileSync('docs/runbook.md', 'utf8').includes(line.replaceAll(/^ssh (-T )?\S+ | < .*/g, ''));

// What units and packages do when a step fails or a machine reboots. `npm run chaos -- cut` has the same site under load. Each test goes
// on from the one before.
describeUnderSystemd(
  'a site whose servers also run applications',
  'is migrated in place by single commands',
  () => {
    let site: Site;
    let operator: Operator;
    const clients = new Map<Machine, MachineClients>();
    const first = (): Machine => must(site.servers[0]);
    const applications = (): Promise<readonly string[]> =>
      Promise.all(
        [...clients.keys()].map(({ system }) => system.run('systemctl show -p MainPID application')),
      );
    const files = (): Promise<readonly string[]> =>
      Promise.all([...clients.keys()].map(({ system }) => system.run('cksum /etc/consul.d/*')));
    const last = (): Machine => must(site.servers[2]);
    const asOperator = async (script: string): Promise<string> => {
      const result = await operator.terminal.shell(first(), script);
      expect(result).toMatchObject({ code: 0 });
      return result.stdout;
    };

    async function startClients(machine: Machine): Promise<void> {
      await site.untilWritable(machine);
      const started = new MachineClients(machine.name, machine.api);
      clients.set(machine, started);
      await started.start();
    }

    async function expectUnharmed(): Promise<void> {
      for (const server of site.servers)
        await eventually(async () => !(await isGateway(server)) || isReady(server));
      for (const each of clients.values()) expect(await each.holdsLock(first().api)).toBe(true);
      for (const each of clients.values()) expect(await each.lostWrites(first().api)).toEqual([]);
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
        const logs = 'tmp/journals/units';
        site = new Site({ installer, servers: 3, hosts: ['eu', 'eu'], logs }, await onLoopback());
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
    let untouched: readonly unknown[];

    /** A restarted Consul forwards writes at once, but knows no token until its leader has reached it. */
    async function untilLastServes(): Promise<void> {
      await site.untilWritable(last());
      await site.until('a token that Consul knows', async () =>
        Boolean(await site.ask(last(), 'GET /v1/agent/self')),
      );
    }

    /** After the clients of a machine may have lost their session with it. */
    async function restartClients(machine: Machine): Promise<boolean> {
      const own = must(clients.get(machine));
      const isLost = !(await own.holdsLock(first().api));
      if (isLost) await own.start();
      return isLost;
    }

    step(
      'an undo gives Consul its ports again, and neither changes a file nor stops a dependent unit',
      async () => {
        untouched = [await files(), await applications()];
        printed = commandsIn(await operator.type('grapevine migrate init'));
        for (const line of printed.slice(0, -1)) await operator.type(line);
        await operator.type('grapevine migrate run -to shadow');
        await operator.type(`ssh ${last().address} sudo grapevine swap -undo`);
        await untilLastServes();
        expect(await isGateway(last())).toBe(false);
        await expectUnharmed();
        expect([await files(), await applications()]).toEqual(untouched);
      },
    );

    step(
      'a Consul that does not start behind the gateway gets its ports back, and a session that has ended is named',
      async () => {
        await last().system.run(preventStart);
        const said = await operator
          .type(`ssh ${last().address} sudo grapevine swap -take-ports`)
          .catch(String);
        expect(said).toMatch(/exited with 1.*The swap was undone/s);
        await last().system.run(`rm -r ${dropIns}`);
        await untilLastServes();
        expect(await isGateway(last())).toBe(false);
        // Two starts can take longer than Consul's default gossip waits.
        expect(new RegExp(`sessions have ended .*"${last().name}"`).test(said)).toBe(
          await restartClients(last()),
        );
        await expectUnharmed();
      },
    );

    step('if the command ends early, its repetition gives such a Consul its ports back', async () => {
      const wrapper = '/usr/sbin/systemd-run';
      await last().system.run(`${preventStart}
      printf '#!/bin/sh\\n/usr/bin/systemd-run "$@"\\nexit 1\\n' >${wrapper}; chmod +x ${wrapper}
      grapevine swap -take-ports 2>&1 | grep 'was not restarted'; rm ${wrapper}
      grapevine swap -take-ports 2>&1 | grep 'The swap was undone'; rm -r ${dropIns}`);
      await untilLastServes();
      expect(await isGateway(last())).toBe(false);
    });

    step(
      "a server that crashes before or after Consul's new unit is written serves again by itself",
      async () => {
        const { system } = last();
        for (const [program, at, isSwapped] of [
          ['mv', 'grapevine-consul.service', false],
          ['systemctl', 'kill', true],
        ] as const) {
          // The script ends at this call.
          await system.run(`printf '#!/bin/sh\\ncase "$*" in *${at}*) exit 1 ;; esac\\nexec /usr/bin/${program} "$@"\\n' >/usr/sbin/${program}
        chmod +x /usr/sbin/${program}; grapevine swap -take-ports 2>&1 | grep 'was not restarted'; rm /usr/sbin/${program}`);
          await system.crash();
          await system.boot();
          await untilLastServes();
          expect(await isGateway(last())).toBe(isSwapped);
        }
        await restartClients(last());
      },
    );

    step('the playbook swaps a server that was undone', async () => {
      await operator.type(`ssh ${must(site.servers[1]).address} sudo grapevine swap -undo`);
      await operator.playbook('-e server_file=$PWD/grapevine-files/grapevine-agent.hcl');
      for (const machine of site.all) expect(await isGateway(machine)).toBe(true);
      await expectUnharmed();
      expect(await files()).toEqual(untouched[0]);
    });

    step(
      'before `finish` no machine takes the last step, a new host starts swapped, and a new server refuses',
      async () => {
        await operator.type(must(printed.at(-2)));
        for (const { system } of [first(), must(site.hosts[0])]) {
          expect(await system.command('grapevine swap -finish')).toMatchObject({
            code: 3,
            stderr: expect.stringContaining('migrate finish'),
          });
          expect((await system.command('dpkg -i /var/cache/consul-by-grapevine-*.deb')).stderr).toContain(
            'Nothing was changed',
          );
        }
        const host = await add('host-3');
        await host.system.run(manual('enable --now consul'));
        await startClients(host);
        const spare = await add('server-4');
        await spare.system.run(manual('enable --now consul'));
        await eventually(
          async () => (await spare.system.run('systemctl show --value -p ExecMainStatus consul')) === '3',
        );
        expect(await spare.system.run('journalctl -u consul')).toContain('the migration is not finished');
        site.servers.pop();
        await expectUnharmed();
      },
    );

    step('Consul stays off after `systemctl reenable grapevine-agent` and a reboot', async () => {
      const closing = commandsIn(await operator.type(must(printed.at(-1))));
      expect([...printed, ...closing].filter((line) => !isInRunbook(line))).toEqual([]);
      for (const line of closing.slice(0, -2)) await operator.type(line);
      await last().system.run('systemctl disable --now grapevine-consul; systemctl reenable grapevine-agent');
      await last().system.boot();
      await untilLastServes();
      await last().system.run(`! ${consulRuns}`);
      await restartClients(last());
    });

    step(
      "without Consul's package, a host that has not taken the last step serves again after a reboot",
      async () => {
        const host = must(site.hosts[1]);
        await host.system.run('dpkg --purge consul');
        await host.system.boot();
        await site.untilWritable(host);
        await host.system.run('systemctl is-active application');
        await restartClients(host);
        await expectUnharmed();
      },
    );

    step(
      'the last step keeps locks and dependent units, and goes back if the agent does not start',
      async () => {
        const before = [await files(), await applications()];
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
        expect([await files(), await applications()]).toEqual(before);
      },
    );

    step(
      "our package replaces Consul's, and restarts, reloads and new certificates cost no lock",
      async () => {
        await onEach(
          `${manual('rpm -U')}\nconsul version | grep -q Consul; test -L /usr/bin/consul; consul validate /etc/consul.d`,
        );
        expect(
          (await first().system.command('runuser -u consul -- consul agent -config-dir=/etc/consul.d'))
            .stderr,
        ).toContain('Raft data');
        site.installation.issueCertificate('dc1');
        for (const server of site.servers) {
          site.configure(server);
          await server.system.run('cp /opt/grapevine/deploy/fleet/history.hcl /etc/consul.d');
        }
        await onEach(manual('systemctl reload consul'));
        expect((await first().api.get('/v1/grapevine/history/kv/up')).status).toBe(200);
      },
    );

    step('an upgrade restarts consul.service, and a boot starts no Consul', async () => {
      const pid = (): Promise<string> => first().system.run('systemctl show -p MainPID consul');
      const before = await pid();
      site.installation.pack('99.0.0');
      await operator.playbook('-e server_file=$PWD/grapevine-files/grapevine-agent.hcl');
      expect(await pid()).not.toBe(before);
      await expectUnharmed();
      const host = must(site.hosts[0]);
      await host.system.boot();
      await site.untilWritable(host);
      await host.system.run(`systemctl is-active application; ! ${consulRuns}`);
      await restartClients(host);
    });

    step('two machines that never had Consul let the group grow to five', async () => {
      const group = async (): Promise<{ Name: string; FailureTolerance: number }> =>
        must(
          (await first().api.json<{ Name: string; FailureTolerance: number }[]>('/v1/grapevine/groups'))[0],
        );
      for (const name of ['server-5', 'server-6'])
        await (await add(name)).system.run(manual('enable --now consul'));
      await expectUnharmed();
      await asOperator(manual('group resize', 'replace-a-server').replace('GROUP', (await group()).Name));
      await eventually(async () => (await group()).FailureTolerance === 2);
      await expectUnharmed();
    });
  },
);
