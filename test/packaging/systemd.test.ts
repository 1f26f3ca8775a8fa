import { Resolver } from 'node:dns/promises';
import { readFileSync } from 'node:fs';
import { machine } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { packNative } from '../../scripts/package/native.ts';
import { type Arch, layOut, manifest } from '../../scripts/package/tree.ts';
import { patientConsulConfig, shortQueries } from '../support/patience.ts';
import { consulBinary, describeRealConsul } from '../support/real-consul.ts';
import { eventually, ReferenceFleet } from '../support/reference/fleet.ts';
import type { Machine } from '../support/reference/machine.ts';
import { describeAsRoot, describeWithTool } from '../support/tools.ts';
import { SystemdHost } from '../site/systemd-host.ts';
import { mostGates } from '../support/skips.ts';

// The .deb is that of `npm run package`, but uncompressed and with better-sqlite3's own addon: compiling takes minutes.

const arch = process.arch as Arch;
const units = '/etc/systemd/system';
/** A unit for each way to depend on consul.service. */
const dependents = { database: 'Requires', template: 'Wants', scheduler: 'BindsTo' };
const applications = Object.keys(dependents).join(' ');

let consul: ReferenceFleet;
let fleet: ReferenceFleet;
let host: SystemdHost;
/** The container has its address, configuration and token. */
let web: Machine;
let expectKept: () => Promise<void>;

async function setUp(): Promise<void> {
  host = new SystemdHost();
  const tree = host.path('srv/tree');
  layOut(tree, arch, `dist/prebuilds/linux-${arch}.node`);
  const deb = { compression: 'none' };
  packNative(tree, arch, host.path(`srv/grapevine-1-${machine()}.deb`), { deb });
  host.write('srv/tree/package.json', JSON.stringify({ ...manifest, version: '99.0.0' }));
  packNative(tree, arch, host.path('srv/next.deb'), { deb, version: '99.0.0' });

  consul = await ReferenceFleet.start({
    system: 'consul',
    layout: 'one region',
    serversMax: 1,
    hosts: ['eu'],
    serverConfig: { ...patientConsulConfig, ...shortQueries },
  });
  fleet = await ReferenceFleet.start({ source: consul, layout: 'one region', serversMax: 1 });
  web = consul.machine('web-1');
  await Promise.all([web.terminate(), migrateTo('mirror')]);

  host.copy('test/packaging/consul-package', 'srv/consul');
  host.copy(consulBinary(), 'srv/consul/usr/bin/consul');
  host.copy(join(web.directory, 'consul.json'), 'etc/consul.d/a.json');
  host.copy(consul.caFile, 'etc/consul.d/ca.pem');
  const id = readFileSync(join(web.dataDir, 'node-id'), 'utf8');
  host.write('opt/consul/node-id', id);
  host.write(
    'srv/consul/etc/consul.d/consul.hcl',
    'data_dir = "/opt/consul"\nca_file = "/etc/consul.d/ca.pem"\n',
  );
  // Each fails unless the agent's port is open when it starts.
  for (const [name, dependency] of Object.entries(dependents))
    host.write(
      `${units}/${name}.service`,
      `[Unit]\n${dependency}=consul.service\nAfter=consul.service\nStartLimitIntervalSec=0\n[Service]\nExecStartPre=/usr/bin/curl -sS ${web.url}\n` +
        'ExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n',
    );
  // Two names of this host, which make two batches.
  host.write(
    'srv/hosts',
    '[consul_clients]\nfirst\nsecond\n[all:vars]\nansible_python_interpreter=/usr/bin/python3\nansible_pipelining=true\n',
  );
  await host.boot();
  await host.run(`rm -f /usr/bin/node /usr/bin/nodejs /usr/local/bin/node
    chmod -R go-w /srv/consul; dpkg-deb -Znone --build /srv/consul; dpkg -i /srv/consul.deb; chown -R consul: /opt/consul
    systemctl enable --now consul ${applications}`);
  await register('database');
}

/** Waits for the gates that cannot be skipped, such as the initial copy. */
async function migrateTo(phase: string): Promise<void> {
  for (const kind of ['kv', 'catalog'])
    await eventually(async () => {
      const step = {
        kind,
        prefix: '',
        phase,
        skip: [...mostGates, 'acl-verdicts'],
        reason: 'a test has no evidence',
      };
      const { result, message } = await fleet
        .machine('eu-1')
        .api.json<{ result: string; message: string }>('/v1/grapevine/migration/step', step);
      if (result !== 'done' && result !== 'waiting') throw new Error(message);
      return true;
    });
}

const playbook = (flags: string): string =>
  `ansible-playbook -i /srv/hosts -c local /srv/tree/deploy/ansible/swap.yml -e packages=/srv ${flags}`;
const pidOf = (unit: string): Promise<string> => host.run(`systemctl show --value -p MainPID ${unit}`);

const placeholders = (): Promise<string> =>
  host.run('grep -l ^consul-placehol /proc/[0-9]*/comm 2>/dev/null || true');

async function register(Name: string): Promise<void> {
  const service = JSON.stringify({ Name, Check: { TTL: '24h', Status: 'passing' } });
  await eventually(async () => (await web.api.put('/v1/agent/service/register', service)).status === 200);
}

/** Takes a lock through the host's agent, with a session that depends on the node's health. Returns a check that it is still held. */
async function lock(key: string): Promise<() => Promise<void>> {
  const { api } = fleet.machine('eu-1');
  const { ID } = await web.api.json<{ ID: string }>('/v1/session/create', { Name: key });
  expect((await web.api.put(`/v1/kv/${key}?acquire=${ID}`)).text.trim()).toBe('true');
  const isHeld = async (): Promise<void> =>
    expect(await api.json(`/v1/kv/${key}?consistent`)).toMatchObject([{ Session: ID }]);
  await isHeld();
  return isHeld;
}

/** The applications run, the host has exactly this agent, and its DNS finds the services. */
async function expectServed(agent: 'consul' | 'grapevine', ...services: readonly string[]): Promise<void> {
  await eventually(async () => (await host.run('systemctl list-jobs --no-legend')) === '');
  await host.run(`for unit in consul ${applications}; do systemctl is-active $unit; done`);
  const processes = await host.run(String.raw`cat /proc/[0-9]*/cmdline | tr '\0' ' '`);
  expect(new Set(processes.match(/(consul|grapevine)(?=(\.js)? (agent|swap) )/g))).toEqual(new Set([agent]));
  const resolver = new Resolver();
  resolver.setServers([`${web.address}:8600`]);
  for (const name of services)
    await eventually(async () => (await resolver.resolve4(`${name}.service.consul`)).includes(web.address));
}

function steps(): void {
  beforeAll(setUp, 900_000);
  afterAll(async () => {
    await host?.close();
    await fleet?.close();
    await consul?.close();
  });

  test('installing starts nothing and leaves Consul alone', async () => {
    const before = await pidOf('consul');
    await host.run('dpkg -i /srv/grapevine-1-*.deb');
    expect(await host.run('command -v node || grapevine version')).toContain(`v${manifest.version}`);
    expect(await host.run('ln -s /usr/bin/grapevine /tmp/consul; /tmp/consul version')).toMatch(/^Consul v/);
    expect(
      await host.run(`find ${units} -name 'grapevine*'; systemctl list-units --no-legend 'grapevine*'`),
    ).toBe('');
    expect(await pidOf('consul')).toBe(before);
  });

  test('addons that cannot load are explained before Consul is touched, and the playbook stops at that host', async () => {
    const before = await pidOf('consul');
    await host.run(
      `cd /opt/grapevine/dist; rm -r koffi; LC_ALL=C sed -i 's/GLIBC_2.34/GLIBC_2.99/' prebuilds/*`,
    );
    const { code, stdout } = await host.command(playbook(`-e gateways=${fleet.machine('eu-1').url}`));
    const tooOld = "SQLite's addon cannot be loaded: this system's C or C++ library is too old";
    expect([code, stdout]).toEqual([2, expect.stringContaining(`Error: ${tooOld}`)]);
    expect(stdout).toContain('Error: systemd would kill an agent that cannot notify it');
    expect(stdout).not.toContain('[second]');
    const agent = await host.command('unshare --net grapevine agent -dev');
    expect([agent.code, agent.stdout]).toEqual([1, expect.stringContaining(tooOld)]);
    expect(agent.stdout + agent.stderr).not.toMatch(/^\s+at /m);
    expect(await pidOf('consul')).toBe(before);
    await host.run('cp -r /srv/tree/dist/koffi /srv/tree/dist/prebuilds /opt/grapevine/dist');
  });

  test("behind a wrapper, a flag of Consul's unit that the files lack is refused, with the key to add", async () => {
    host.write(
      `${units}/consul.service.d/flags.conf`,
      '[Service]\nExecStart=\nExecStart=/usr/bin/env consul agent -config-dir=/etc/consul.d -node-meta=rack:7\n',
    );
    // From here on the agent has files in a directory that systemd deletes with Consul's unit.
    host.write(`${units}/consul.service.d/run.conf`, '[Service]\nRuntimeDirectory=consul\n');
    host.write(
      'etc/consul.d/run.hcl',
      `pid_file = "/run/consul/pid"\naddresses { http = "${web.address} unix:///run/consul/http" }\n`,
    );
    await host.run('systemctl daemon-reload; systemctl restart consul');
    await eventually(async () => (await web.api.put('/v1/agent/check/pass/service:database')).status === 200);
    await expectServed('consul', 'database');
    expect((await host.command('systemctl start grapevine-agent')).code).toBe(1);
    const log = await host.run('journalctl --sync; journalctl -o cat -u grapevine-agent');
    expect(log).toContain('systemd refuses "systemctl restart consul"');
    expect(log).toContain('node_meta = { "rack" = "7" }');
    host.write('etc/consul.d/meta.hcl', 'node_meta = { "rack" = "7" }');
  });

  test('a swap without the unit is refused for the RuntimeDirectory, and a dry run for a data directory with noexec', async () => {
    const swap = 'grapevine swap -force -config-dir=/etc/consul.d -config-file=/etc/grapevine-agent.hcl';
    expect(await host.command(swap)).toMatchObject({ code: 3, stderr: expect.stringContaining('sudo -u') });
    expect(await host.command(`runuser -u consul -- ${swap}`)).toMatchObject({
      code: 3,
      stderr: expect.stringContaining('Error: systemd deletes /run/consul/http'),
    });
    const dryRun = `runuser -u consul -- ${swap} -keep-node -dry-run`;
    await host.run(dryRun);
    expect(
      await host.command(
        `unshare --mount sh -c 'mount --bind -o noexec /opt/consul /opt/consul && ${dryRun}'`,
      ),
    ).toMatchObject({ code: 3, stderr: expect.stringContaining('without noexec') });
  });

  test('a host with a lock is refused while a bound unit runs, and systemd would restart Consul as before', async () => {
    expectKept = await lock('kept');
    const before = await pidOf(`consul ${applications}`);
    expect((await host.command('systemctl start grapevine-agent')).code).toBe(1);
    expect(await host.run('journalctl --sync; journalctl -u grapevine-agent')).toContain(
      'Loss: the swap restarts scheduler.service',
    );
    expect(await pidOf(`consul ${applications}`)).toBe(before);
    expect(await host.run('systemctl show --value -p RestartPreventExitStatus consul')).toBe('');
  });

  test('the playbook swaps a consul.service in /etc with a drop-in, the lock stays, and dependent units keep running and can restart', async () => {
    host.write(
      `${units}/consul.service.d/flags.conf`,
      '[Service]\nExecStart=\nExecStart=/usr/bin/consul agent -config-dir=/etc/consul.d -rejoin\n',
    );
    await host.run(`cp /usr/lib/systemd/system/consul.service ${units}; systemctl reenable consul`);
    const before = await pidOf('database template');
    const flags = `-e '{"swap_flags": "-keep-node -force"}'`;
    await host.run(playbook(`--limit first -e gateways=${fleet.machine('eu-1').url} ${flags}`));
    await host.run('rm /etc/default/grapevine-agent');
    await expectServed('grapevine', 'database');
    await expectKept();
    expect(await pidOf('database template')).toBe(before);
    await host.run(`systemctl restart ${applications}; systemctl reload consul`);
    await register('later');
    await expectServed('grapevine', 'database', 'later');
  });

  test('consul.service can be enabled and started, a refused restart changes nothing, and its socket responds', async () => {
    const before = await pidOf(`grapevine-agent ${applications}`);
    await host.run(`systemctl enable consul; systemctl enable --now consul; systemctl is-enabled consul
      ansible -i /srv/hosts -c local first -m systemd -a 'name=consul enabled=true state=started'
      curl -sf --unix-socket /run/consul/http http://localhost/v1/grapevine/ready`);
    expect((await host.command('systemctl restart consul')).code).not.toBe(0);
    expect(await pidOf(`grapevine-agent ${applications}`)).toBe(before);
    await expectKept();
  });

  test('the lock from before the swap and its placeholder outlast an upgrade and a restart', async () => {
    const [placeholder, agent] = [await placeholders(), await pidOf('grapevine-agent')];
    await host.run('dpkg -i /srv/grapevine-1-*.deb');
    expect(await pidOf('grapevine-agent')).not.toBe(agent);
    await host.run('systemctl restart grapevine-agent');
    await expectServed('grapevine', 'database', 'later');
    expect([await placeholders(), placeholder]).toEqual([placeholder, expect.stringMatching(/^\S+$/)]);
    await expectKept();
  });

  test("an upgrade keeps a lock at Consul, also with a copy of the unit that lacks the restart's signal, and stops no dependent unit", async () => {
    await host.run(`grep -v -e ^RestartKillSignal -e ^KillMode /lib/systemd/system/grapevine-agent.service >${units}/grapevine-agent.service
      systemctl daemon-reload; systemctl restart grapevine-agent`);
    await expectServed('grapevine', 'database', 'later');
    await eventually(
      async () =>
        (await consul.machine('consul-eu-1').api.json<[]>('/v1/health/service/later?passing')).length > 0,
    );
    const expectHeld = await lock('primary');
    const [others, agent] = [await pidOf(`consul ${applications}`), await pidOf('grapevine-agent')];
    await host.run(
      `dpkg -i /srv/grapevine-1-*.deb; rm ${units}/grapevine-agent.service; systemctl daemon-reload`,
    );
    await expectServed('grapevine', 'database', 'later');
    expect(await pidOf('grapevine-agent')).not.toBe(agent);
    expect(await pidOf(`consul ${applications}`)).toBe(others);
    await expectHeld();
  });

  test("the playbook's undo keeps a lock, and brings back Consul's own unit, with what was registered meanwhile", async () => {
    const before = await pidOf('database template');
    const expectHeld = await lock('undone');
    await host.run(playbook('--limit first -e undo=true'));
    expect(await placeholders()).toBe('');
    expect(await pidOf('database template')).toBe(before);
    expect(await host.run('systemctl show -p ExecStart consul; systemctl is-enabled consul')).toMatch(
      /-rejoin.*\nenabled$/,
    );
    await host.run(`systemctl restart ${applications}`);
    await expectServed('consul', 'database', 'later');
    await expectHeld();
  });

  test("a swap at boot, with the systemctl of RHEL 8, waits for Consul's agent, and after the finish a reboot does not start that again", async () => {
    await host.run(
      `rm -r ${units}/consul.service ${units}/consul.service.d/flags.conf; systemctl reenable consul grapevine-agent`,
    );
    // This swap gets the output of systemd 239, which RHEL 8 has.
    host.write(
      'srv/systemctl',
      '#!/bin/sh\n[ "$1" = show ] || exec /srv/real/systemctl "$@"\n' +
        `out=$(/srv/real/systemctl "$@") && echo "$out" | sed -E 's/^(RestartPreventExitStatus=).*/\\1[unprintable]/'\n`,
      0o755,
    );
    await host.run('mkdir /srv/real; mv /usr/bin/systemctl /srv/real; cp /srv/systemctl /usr/bin');
    // Consul's start ends when its servers show the host.
    const isShown = `curl -s ${web.url}/v1/health/service/later?passing -H X-Consul-Token:${consul.tokens.root} | grep -q serfHealth`;
    host.write(
      `${units}/consul.service.d/wait.conf`,
      `[Service]\nExecStartPost=/bin/sh -c 'until ${isShown}; do sleep 0.5; done'\n`,
    );
    await host.boot();
    expect(await host.run('journalctl --sync; journalctl -b -u grapevine-agent')).toContain(
      "replacing Consul's agent with the placeholder",
    );
    await expectServed('grapevine', 'database', 'later');
    for (const phase of ['dual', 'shadow', 'local-reads', 'cutover']) await migrateTo(phase);
    await fleet.run(['migrate', 'finish', '-yes', `-from=${consul.machine('consul-eu-1').url}`]);
    await consul.machine('consul-eu-1').kill();
    await host.boot();
    await expectServed('grapevine', 'database', 'later');
  });

  test("removing Consul's package as the manual says stops nothing and loses no file, and an upgrade keeps a lock", async () => {
    const [others, agent] = [await pidOf(`consul ${applications}`), await pidOf('grapevine-agent')];
    const expectHeld = await lock('leader');
    const file = 'cat /etc/consul.d/consul.hcl; stat -c "%U %a" /etc/consul.d/consul.hcl';
    const edited = await host.run(
      `echo '# edited' >>/etc/consul.d/consul.hcl; chmod 640 /etc/consul.d/consul.hcl; ${file}`,
    );
    const [lines = 'false'] =
      /^systemctl reload grapevine-agent[^`]+/m.exec(readFileSync('docs/light-agents.md', 'utf8')) ?? [];
    await host.run(`groupadd docker; usermod -aG docker consul\n${lines}test ! -e /usr/bin/consul`);
    expect(await host.run(file)).toBe(edited);
    expect(await pidOf('grapevine-agent')).toBe(agent);
    await host.run('dpkg -i /srv/next.deb');
    expect(await host.run('grapevine version')).toContain('v99.0.0');
    expect(await pidOf('grapevine-agent')).not.toBe(agent);
    await expectServed('grapevine', 'database', 'later');
    expect(await pidOf(`consul ${applications}`)).toBe(others);
    await expectHeld();
    await host.run('systemctl restart grapevine-agent');
    await expectServed('grapevine', 'database', 'later');
    await expectHeld();
  });

  test('after a reboot without the user consul, it has its groups again, and the application is discoverable', async () => {
    // The package's own userdel fails while the light agent runs.
    const user = await host.run(
      'id consul; systemctl stop grapevine-agent; userdel consul; groupdel consul || true',
    );
    await host.boot();
    await expectServed('grapevine', 'database', 'later');
    expect(await host.run('id consul')).toBe(user);
    expect(await fleet.machine('eu-1').api.json('/v1/health/service/database?passing')).toMatchObject([
      { Node: { Node: 'web-1' } },
    ]);
  });

  test("a configuration directory that was root's is not restored as Consul's", async () => {
    const reloading = '/opt/grapevine/bin/consul-unit.sh reloading 2>&1';
    const output = await host.run(`chown root: /etc/consul.d; chmod 755 /etc/consul.d; ${reloading}
      install -o consul -m 640 /etc/consul.d/consul.hcl /var/lib/grapevine-consul/consul.d
      mv /etc/consul.d /etc/consul.d.moved; ${reloading}
      if [ -e /etc/consul.d ]; then stat -c 'restored for %U' /etc/consul.d; rm -r /etc/consul.d; fi
      mv /etc/consul.d.moved /etc/consul.d`);
    expect(output).toMatch(/^Warning: \/etc\/consul.d\/consul.hcl was removed .* cannot restore it/m);
    expect(output).not.toContain('restored for');
  });

  test('a reload of consul.service right after the start of the light agent reaches it', async () => {
    const reloads = async (): Promise<number> =>
      (await host.run('journalctl --sync; journalctl -b -u grapevine-agent')).split('Reloaded ').length;
    const before = await reloads();
    await host.run(`for _ in 1 2 3 4; do systemctl restart grapevine-agent; systemctl reload consul; done
      systemctl reset-failed grapevine-agent ${applications}`);
    expect(await reloads()).toBe(before + 4);
    await expectServed('grapevine', 'database', 'later');
  });

  test('consul.service does not start while the light agent cannot', async () => {
    const broken = `${units}/grapevine-agent.service.d/broken.conf`;
    host.write(broken, '[Service]\nExecStartPre=/bin/false\nRestart=no\n');
    await host.run('systemctl daemon-reload; systemctl stop grapevine-agent');
    await eventually(async () => (await host.command('systemctl is-active consul')).code !== 0);
    expect((await host.command('systemctl start consul')).code).not.toBe(0);
    await host.run(`rm ${broken}; systemctl daemon-reload; systemctl start consul ${applications}`);
    await expectServed('grapevine', 'database', 'later');
  });

  test('the light agent starts through a wrapper with a warning, and consul.env loads no code as root', async () => {
    host.write('srv/wrapper', '#!/bin/sh\nexec /opt/grapevine/bin/grapevine "$@"\n', 0o755);
    host.write('etc/consul.d/consul.env', 'LD_PRELOAD=/missing.so\n');
    const log = await host.run(`ln -sf /srv/wrapper /usr/bin/grapevine; systemctl restart grapevine-agent
      ln -sf /opt/grapevine/bin/grapevine /usr/bin/grapevine; journalctl --sync; journalctl -b`);
    expect(log).toContain('Warning: units that depend on consul.service may start Consul again');
    expect(log).not.toContain('missing.so');
    await expectServed('grapevine', 'database', 'later');
  });

  test('grapevine.service runs a light agent with nothing of Consul, an upgrade keeps its lock, and a removal its files', async () => {
    const tokens = { agent: consul.tokens.root, dns: consul.tokens.dns, default: consul.tokens.app };
    const site = {
      node_name: 'new',
      bind_addr: web.address,
      client_addr: web.address,
      acl: { tokens },
      services: [{ name: 'new' }],
    };
    host.write(
      'etc/grapevine.d/site.json',
      JSON.stringify({ ...site, grapevine: { gateways: [fleet.machine('eu-1').url] } }),
    );
    host.copy(consul.caFile, 'etc/grapevine.d/tls/ca.pem');
    await host.run(`systemctl disable --now grapevine-agent; userdel consul; rm -r /etc/consul.d /opt/consul ${units}/consul.service.d
      cp /opt/grapevine/deploy/fleet/host.hcl /etc/grapevine.d
      ln -s /lib/systemd/system/grapevine.service ${units}/consul.service; systemctl enable grapevine`);
    await host.boot();
    await expectServed('grapevine', 'new');
    const expectHeld = await lock('new');
    const [others, agent] = [await pidOf(applications), await pidOf('grapevine')];
    await host.run('dpkg -i /srv/next.deb');
    await expectServed('grapevine', 'new');
    expect(await pidOf('grapevine')).not.toBe(agent);
    expect(await pidOf(applications)).toBe(others);
    await expectHeld();
    await host.run(
      'dpkg --purge grapevine; ls /etc/grapevine.d/site.json /var/lib/grapevine/agent.db; test ! -e /opt/grapevine',
    );
    expect(await web.isListening()).toBe(false);
  });
}

describeAsRoot('the .deb', () =>
  describeWithTool('systemd-nspawn', 'on a host with systemd and without Node', () =>
    describeWithTool('/usr/bin/ansible-playbook', 'with Ansible', () =>
      describeRealConsul("and Consul's agent", steps),
    ),
  ),
);
