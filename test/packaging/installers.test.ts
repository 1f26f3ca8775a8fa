import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { packNative } from '../../scripts/package/native.ts';
import { layOut, type Arch } from '../../scripts/package/tree.ts';
import { runCommand } from '../support/agent-process.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { patientFlags } from '../support/patience.ts';
import { consulBinary, describeRealConsul, withoutGrpc } from '../support/real-consul.ts';
import { eventually } from '../support/reference/fleet.ts';
import { loopbackSite, type Site } from '../support/reference/site.ts';
import { describeAsRoot, describeWithTool } from '../support/tools.ts';
import { SystemdHost } from './systemd-host.ts';

/** What a way to install Consul leaves on each machine. */
interface Installer {
  /** Lines of the shell that make the user and the directories. */
  readonly prepare: string;
  readonly unit: string;
  readonly file: string;
  readonly services: string;
  readonly reload: string;
}

const installers: Readonly<Record<string, Installer>> = {
  'an Ansible role with a pid file, its own user and a second directory': {
    prepare: 'useradd -rU agent; install -d -o agent /opt/consul /etc/consul.d',
    unit: `User=agent
Group=agent
PIDFile=/run/consul/consul.pid
PermissionsStartOnly=true
ExecStartPre=/usr/bin/install -d -m 750 -o agent -g agent /run/consul
ExecStart=/usr/bin/consul agent \\
  -config-file=/etc/consul/config.json -config-dir=/etc/consul.d -data-dir /opt/consul -pid-file=/run/consul/consul.pid
MemoryDenyWriteExecute=yes
Restart=on-failure`,
    file: 'etc/consul/config.json',
    services: 'etc/consul.d',
    reload: 'kill -HUP $(cat /run/consul/consul.pid)',
  },
  'a unit that runs as root, with its flags in a variable and a slow ExecStartPre': {
    prepare: `echo 'DAEMON_ARGS="-data-dir=/var/lib/consul -config-dir=/etc/consul -domain site"' >/etc/default/consul`,
    unit: `EnvironmentFile=/etc/default/%p
ExecStartPre=/bin/sh -c 'echo >>/run/starts; sleep 3'
ExecStart=/usr/bin/consul agent $DAEMON_ARGS
ExecReload=/bin/kill -HUP $MAINPID
KillSignal=SIGINT
ProtectSystem=full
Restart=always`,
    file: 'etc/consul/site.json',
    services: 'etc/consul',
    reload: 'systemctl reload consul',
  },
};

interface Machine {
  readonly address: string;
  readonly system: SystemdHost;
  /** Containers share this machine's loopback. So the API has a second address, which stands for the container's own localhost. */
  readonly local: string;
  readonly api: FleetClient;
}

let place = '';
let site: Site | undefined;
const machines: Machine[] = [];

async function install(name: string, installer: Installer, encrypt: string): Promise<Machine> {
  site ??= await loopbackSite();
  const [{ address }, { address: local }] = [await site.add(name), await site.add(name)];
  const system = new SystemdHost({ hostname: name });
  const machine = { address, system, local, api: new FleetClient(`http://${local}:8500`) };
  const role =
    machines.length === 0 ? { server: true, bootstrap_expect: 1 } : { retry_join: [machines[0]?.address] };
  machines.push(machine);
  const config = { ...role, encrypt, bind_addr: address, client_addr: local, retry_interval: '2s' };
  const quick = { disable_update_check: true, ports: withoutGrpc(), performance: { raft_multiplier: 1 } };
  system.write(installer.file, JSON.stringify({ ...config, ...quick }));
  system.write('etc/default/.keep', '');
  system.write(
    'etc/systemd/system/consul.service',
    `[Service]\n${installer.unit}\n[Install]\nWantedBy=multi-user.target\n`,
  );
  system.copy(consulBinary(), 'srv/consul');
  system.copy(join(place, 'grapevine.deb'), 'srv/grapevine.deb');
  await system.boot();
  await system.run(
    `${installer.prepare}; ln -sf /srv/consul /usr/bin/consul; systemctl enable --now consul; dpkg -i /srv/grapevine.deb`,
  );
  return machine;
}

/** Types a line as root on the server. `ssh` enters a machine's container. */
async function type(line: string): Promise<string> {
  const [{ system, local }] = machines as [Machine];
  const entries = machines.map(
    (each) => `${each.address}) exec ${each.system.enter().join(' ')} sh -c "\${command#sudo }" ;;`,
  );
  for (const [name, script] of Object.entries({
    grapevine: `exec ${system.enter().join(' ')} CONSUL_HTTP_ADDR=${local}:8500 env -C /root grapevine "$@"`,
    ssh: `host=$1\nshift\ncommand=$*\ncase $host in\n${entries.join('\n')}\nesac`,
  }))
    writeFileSync(join(place, 'bin', name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const env = { PATH: `${join(place, 'bin')}:${process.env['PATH']}` };
  const { code, stdout, stderr } = await runCommand('sh', ['-ec', line], { cwd: system.path('root'), env });
  if (code === 0) return stdout + stderr;
  const where = machines.find(({ address }) => line.includes(`${address} `))?.system ?? system;
  const journal = await where.command('journalctl --sync; journalctl --output=cat --lines=40');
  throw new Error(`"${line}" exited with ${code}:\n${stdout.slice(-3000)}${stderr}\n${journal.stdout}`);
}

const commandsIn = (printed: string): readonly string[] =>
  printed.match(/(?<=^ +)(ssh|grapevine) .*/gm) ?? [];

/** The only server needs -force, and the test has no time for evidence. */
function inHaste(command: string): string {
  if (command.includes('-take-ports')) return `${command} -force`;
  if (command.includes('migrate run'))
    return `${command.replace(/ -evidence \S+/, '')} -evidence 2s -yes ${patientFlags.join(' ')}`;
  return command.includes('migrate finish') ? `${command} -yes` : command;
}

async function migrate(installer: Installer): Promise<void> {
  const encrypt = randomBytes(32).toString('base64');
  const [server, host] = [
    await install('server', installer, encrypt),
    await install('host', installer, encrypt),
  ];
  const expectEverywhere = async (service: string): Promise<void> => {
    for (const { api } of machines)
      await eventually(
        async () => (await api.json<unknown[]>(`/v1/health/service/${service}?passing`)).length === 2,
        60_000,
      );
  };
  let last = '';
  const expectReload = async (name: string): Promise<void> => {
    for (const { system } of machines) {
      system.write(`${installer.services}/${name}.json`, JSON.stringify({ service: { name } }));
      await system.run(installer.reload);
    }
    await expectEverywhere((last = name));
  };
  await eventually(async () => (await host.api.put('/v1/kv/up')).status === 200);
  await expectReload('before');
  const { ID } = await host.api.json<{ ID: string }>('/v1/session/create', {});
  await host.api.put(`/v1/kv/lock?acquire=${ID}`);

  let printed = await type('grapevine migrate init');
  expect(printed).toContain('A dry run on this server has found nothing');
  for (const [at, command] of commandsIn(printed).entries()) {
    printed = await type(inHaste(command));
    if (!command.includes(' install ')) await expectReload(`after-${at}`);
  }
  await type(`ssh ${server.address} ${/systemctl disable --now grapevine-consul/.exec(printed)?.[0]}`);
  await expectReload('alone');
  expect(await server.api.json('/v1/kv/lock')).toMatchObject([{ Session: ID }]);
  // Consul's own start is the only one that has run ExecStartPre, and no API is at an address of the network.
  for (const { system, address } of machines) {
    expect(await system.run('[ ! -e /run/starts ] || wc -l </run/starts')).toMatch(/^1?$/);
    await expect(fetch(`http://${address}:8500`)).rejects.toThrow('fetch failed');
  }

  await host.system.run('rm /etc/systemd/system/consul.service /usr/bin/consul');
  await Promise.all(machines.map(({ system }) => system.boot()));
  await expectEverywhere(last);
  await expectReload('rebooted');
}

describeRealConsul('a server and a host under systemd', () =>
  describeAsRoot('as root', () =>
    describeWithTool(
      'systemd-nspawn',
      'are migrated by the printed commands, reload as before, and serve after a reboot',
      () => {
        beforeAll(() => {
          place = mkdtempSync(join(tmpdir(), 'grapevine-installers-'));
          const arch = process.arch as Arch;
          mkdirSync(join(place, 'bin'));
          layOut(join(place, 'tree'), arch, `dist/prebuilds/linux-${arch}.node`);
          packNative(join(place, 'tree'), arch, join(place, 'grapevine.deb'), {
            deb: { compression: 'none' },
          });
        });
        afterEach(async () => {
          for (const { api, system } of machines.splice(0)) {
            api.close();
            await system.crash().then(() => system.close());
          }
        });
        afterAll(async () => {
          await site?.close();
          rmSync(place, { recursive: true, force: true });
        });

        test.each(Object.entries(installers))(
          '%s',
          async (_, installer) => {
            await expect(migrate(installer)).resolves.toBeUndefined();
          },
          900_000,
        );
      },
    ),
  ),
);
