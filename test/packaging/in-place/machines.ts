import { execFileSync } from 'node:child_process';
import { createPrivateKey, randomBytes, randomUUID } from 'node:crypto';
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { machine as architecture, tmpdir } from 'node:os';
import { join } from 'node:path';
import { packConsul, packNative } from '../../../scripts/package/native.ts';
import { asTrustAnchors } from '../../../compat/connections/authorities.ts';
import { layOut, type Arch } from '../../../scripts/package/tree.ts';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand } from '../../support/agent-process.ts';
import { TestAuthority } from '../../support/certificates.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { consulBinary, withoutGrpc } from '../../support/real-consul.ts';
import { eventually } from '../../support/reference/fleet.ts';
import { loopbackSite, type Site } from '../../support/reference/site.ts';
import { ansibleVariables, SystemdHost } from '../systemd-host.ts';

/** `small`: three servers that also run the applications. `dedicated`: three servers, two hosts, ACLs, and TLS from an intermediate authority. */
export type SiteKind = 'small' | 'dedicated';

export interface SiteMachine {
  readonly name: string;
  readonly address: string;
  readonly url: string;
  readonly system: SystemdHost;
  readonly api: FleetClient;
}

/** As that of Consul's package. */
const consulUnit = `[Unit]
Requires=network-online.target
After=network-online.target
ConditionFileNotEmpty=/etc/consul.d/consul.hcl
[Service]
Type=notify
EnvironmentFile=-/etc/consul.d/consul.env
User=consul
Group=consul
ExecStart=/usr/bin/consul agent \\
  -config-dir=/etc/consul.d/
ExecReload=/bin/kill --signal HUP $MAINPID
KillMode=process
KillSignal=SIGTERM
Restart=on-failure
[Install]
WantedBy=multi-user.target
`;
const consulPackage = 'consul-by-grapevine-1.deb';
const applicationUnit =
  '[Unit]\nRequires=consul.service\nAfter=consul.service\n[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n';

/** A site whose machines boot real systemd, and have the packages of Consul and of Grapevine. */
export class Machines {
  readonly servers: SiteMachine[] = [];
  readonly hosts: SiteMachine[] = [];
  readonly place = mkdtempSync(join(tmpdir(), 'grapevine-site-'));
  readonly caFile = join(this.place, 'consul-agent-ca.pem');
  /** Empty without ACLs. */
  readonly tokens: { readonly root: string; readonly app: string };
  readonly #isSecure: boolean;
  readonly #gossipKey = randomBytes(32).toString('base64');
  #network: Site | undefined;
  readonly #hostCount: number;
  readonly #made: SiteMachine[] = [];

  constructor(kind: SiteKind, hostCount = kind === 'dedicated' ? 2 : 0) {
    this.#hostCount = hostCount;
    this.#isSecure = kind === 'dedicated';
    this.tokens = this.#isSecure ? { root: randomUUID(), app: randomUUID() } : { root: '', app: '' };
  }

  get all(): readonly SiteMachine[] {
    return [...this.servers, ...this.hosts];
  }

  /** What the operator and the backup job have set for `consul`. */
  env(caFile = this.caFile): Readonly<Record<string, string>> {
    const secure = {
      CONSUL_HTTP_TOKEN: this.tokens.root,
      CONSUL_CACERT: caFile,
      CONSUL_TLS_SERVER_NAME: 'localhost',
    };
    return { CONSUL_HTTP_ADDR: must(this.servers[0]).url, ...(this.#isSecure && secure) };
  }

  /** `released`: a package that the machines get in place of this commit's. */
  async start(released?: string): Promise<void> {
    const [arch, tree] = [process.arch as Arch, join(this.place, 'tree')];
    layOut(tree, arch, `dist/prebuilds/linux-${arch}.node`);
    packNative(tree, arch, this.#package, { deb: { compression: 'none' } });
    packConsul(join(this.place, consulPackage));
    // Release 0.7 trusts no intermediate authority by itself.
    this.#issueCertificates(released === undefined);
    this.#network = await loopbackSite();
    for (const number of [1, 2, 3]) await this.#make(`server-${number}`);
    for (let number = 1; number <= this.#hostCount; number++) await this.#make(`host-${number}`);
    if (released !== undefined)
      for (const { system } of this.all) system.copy(released, 'var/cache/grapevine-1.deb');
    await Promise.all(this.servers.map((each) => this.#install(each)));
    const { api } = must(this.servers[0]);
    await eventually(async () => (await api.put('/v1/kv/up')).status === 200);
    if (!this.#isSecure) return;
    const Rules = ['key', 'node', 'service', 'session', 'agent']
      .map((each) => `${each}_prefix "" { policy = "write" }`)
      .join('\n');
    // Consul 1.8 starts with its legacy ACLs.
    await eventually(async () => (await api.get('/v1/acl/policies')).status === 200);
    await api.json('/v1/acl/policy', { Name: 'app', Rules });
    await api.json('/v1/acl/token', { SecretID: this.tokens.app, Policies: [{ Name: 'app' }] });
    await Promise.all(this.hosts.map((each) => this.#install(each)));
  }

  /** Boots a machine that has nothing installed. The packages are in /var/cache. */
  async add(name: string): Promise<SiteMachine> {
    const machine = await this.#make(name);
    await machine.system.boot();
    return machine;
  }

  /** What the site's automation writes. */
  writeConsulFiles(machine: SiteMachine): void {
    const { system } = machine;
    system.write('etc/consul.d/site.json', JSON.stringify(this.#configuration(machine)));
    system.write('etc/consul.d/ca.pem', readFileSync(this.caFile));
    for (const end of this.servers.includes(machine) ? ['.pem', '-key.pem'] : [])
      system.write(`etc/consul.d/server${end}`, readFileSync(join(this.place, `dc1-server-consul-0${end}`)));
  }

  renewCertificate(): void {
    for (const end of ['.pem', '-key.pem'])
      rmSync(join(this.place, `dc1-server-consul-0${end}`), { force: true });
    execFileSync(consulBinary(), ['tls', 'cert', 'create', '-server'], { cwd: this.place });
  }

  /** Types a line as root on the first server. `ssh` enters another machine's container. */
  async type(line: string): Promise<string> {
    const { system } = must(this.servers[0]);
    const env = Object.entries(this.env('/etc/consul.d/ca.pem')).map((pair) => pair.join('='));
    const entries = this.all.map(
      (each) => `${each.address}) exec ${each.system.enter().join(' ')} sh -c "\${command#sudo }" ;;`,
    );
    this.#program(
      'grapevine',
      `exec ${system.enter().join(' ')} ${env.join(' ')} env -C /root grapevine "$@"`,
    );
    this.#program(
      'ssh',
      `while [ "\${1#127.}" = "$1" ]; do shift; done\nhost=$1\nshift\ncommand=$*\ncase $host in\n${entries.join('\n')}\nesac`,
    );
    const PATH = `${join(this.place, 'bin')}:${process.env['PATH']}`;
    const { code, stdout, stderr } = await runCommand('sh', ['-ec', line], {
      cwd: system.path('root'),
      env: { PATH, LC_ALL: 'C.UTF-8' },
    });
    if (code === 0) return stdout + stderr;
    const where = this.all.find(({ address }) => line.includes(`${address} `))?.system ?? system;
    const journal = await where.command('journalctl --output=cat --lines=40');
    throw new Error(`"${line}" exited with ${code}:\n${stdout.slice(-3000)}${stderr}\n${journal.stdout}`);
  }

  playbook(flags: string): Promise<string> {
    const group = (name: string, machines: readonly SiteMachine[]): string =>
      `[${name}]\n${machines.map(({ address }) => `${address}\n`).join('')}`;
    const inventory = join(this.place, 'inventory');
    writeFileSync(
      inventory,
      `${group('consul_servers', this.servers)}${group('consul_clients', this.hosts)}${ansibleVariables}`,
    );
    return this.type(
      `/usr/bin/ansible-playbook -i ${inventory} ${this.place}/tree/deploy/ansible/swap.yml -e packages=${this.place} ${flags}`,
    );
  }

  /** Replaces the package by the same program with a higher version. */
  packNewer(): void {
    const settings = { version: '99.0.0', deb: { compression: 'none' } };
    rmSync(this.#package);
    packNative(join(this.place, 'tree'), process.arch as Arch, this.#package, settings);
  }

  /** The machines' journals stay in `tmp/journals`. */
  async close(): Promise<void> {
    mkdirSync('tmp/journals', { recursive: true });
    for (const { name, system } of this.#made) {
      const journal = await Promise.resolve()
        .then(() => system.command('journalctl --output=cat'))
        .catch(() => undefined);
      writeFileSync(`tmp/journals/${name}.log`, journal?.stdout ?? '');
    }
    for (const { api } of this.#made) api.close();
    await Promise.all(this.#made.map(({ system }) => system.crash().then(() => system.close())));
    await this.#network?.close();
    rmSync(this.place, { recursive: true, force: true });
  }

  get #package(): string {
    return join(this.place, `grapevine-1-${architecture()}.deb`);
  }

  /** As in Consul's guide for Vault, `ca_file` has the intermediate authority alone, and no machine knows its root. */
  #issueCertificates(isIntermediate: boolean): void {
    const root = new TestAuthority();
    const issuer = new TestAuthority(isIntermediate ? root : undefined);
    copyFileSync(issuer.caFile, this.caFile);
    // Consul 1.8 reads only this form of a key.
    const key = createPrivateKey(readFileSync(join(issuer.directory, 'ca-key.pem')));
    writeFileSync(join(this.place, 'consul-agent-ca-key.pem'), key.export({ type: 'sec1', format: 'pem' }));
    for (const authority of [root, issuer]) authority.remove();
    this.renewCertificate();
  }

  #program(name: string, script: string): void {
    mkdirSync(join(this.place, 'bin'), { recursive: true });
    writeFileSync(join(this.place, 'bin', name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }

  async #make(name: string): Promise<SiteMachine> {
    const { address } = await must(this.#network).add(name);
    const isServer = name.startsWith('server');
    const url = isServer && this.#isSecure ? `https://${address}:8501` : `http://${address}:8500`;
    const ca = asTrustAnchors(readFileSync(this.caFile, 'utf8'));
    const api = new FleetClient(url, { token: this.tokens.root, ca, servername: 'localhost' });
    const machine = { name, address, url, system: new SystemdHost(), api };
    machine.system.copy(this.#package, 'var/cache/grapevine-1.deb');
    machine.system.copy(join(this.place, consulPackage), `var/cache/${consulPackage}`);
    (isServer ? this.servers : this.hosts).push(machine);
    this.#made.push(machine);
    return machine;
  }

  async #install(machine: SiteMachine): Promise<void> {
    const { system, url } = machine;
    system.copy('test/packaging/consul-package', 'srv/consul');
    system.copy(consulBinary(), 'srv/consul/usr/bin/consul');
    system.write('srv/consul/usr/lib/systemd/system/consul.service', consulUnit);
    system.write('srv/consul/etc/consul.d/consul.hcl', 'data_dir = "/opt/consul"\n');
    this.writeConsulFiles(machine);
    system.write('etc/systemd/system/application.service', applicationUnit);
    // Older guides have this line. If it ran during a swap, the gateway would leave.
    if (!this.#isSecure)
      system.write(
        'etc/systemd/system/consul.service.d/leave.conf',
        `[Service]\nExecStop=/usr/bin/consul leave -http-addr=${url}\n`,
      );
    await system.boot();
    await system.run(`chmod -R go-w /srv/consul; dpkg-deb -Znone --build /srv/consul; dpkg -i /srv/consul.deb /var/cache/grapevine-1.deb
      rm -r /srv/consul /srv/consul.deb; systemctl enable --now consul application`);
  }

  #configuration(machine: SiteMachine): object {
    const { root, app } = this.tokens;
    const isServer = this.servers.includes(machine);
    const secure = {
      ca_file: '/etc/consul.d/ca.pem',
      verify_outgoing: true,
      verify_server_hostname: true,
      acl: {
        enabled: true,
        default_policy: 'deny',
        tokens: { default: app, ...(isServer && { master: root, agent: root }) },
      },
      ...(isServer && {
        cert_file: '/etc/consul.d/server.pem',
        key_file: '/etc/consul.d/server-key.pem',
        ports: { http: -1, https: 8501, ...withoutGrpc() },
      }),
    };
    return {
      node_name: machine.name,
      bind_addr: machine.address,
      client_addr: machine.address,
      disable_update_check: true,
      encrypt: this.#gossipKey,
      retry_join: this.servers.map(({ address }) => address),
      retry_interval: '2s',
      ports: withoutGrpc(),
      ...(isServer && { server: true, bootstrap_expect: 3 }),
      ...(this.#isSecure && secure),
    };
  }
}
