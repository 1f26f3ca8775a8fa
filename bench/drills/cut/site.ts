import { execFileSync, spawn } from 'node:child_process';
import { randomBytes, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { machine as architecture } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { packNative } from '../../../scripts/package/native.ts';
import { layOut, type Arch } from '../../../scripts/package/tree.ts';
import { must } from '../../../src/kernel/assert.ts';
import { ansibleVariables, SystemdHost } from '../../../test/packaging/systemd-host.ts';
import { runCommand, type CommandResult } from '../../../test/support/agent-process.ts';
import { FleetClient } from '../../../test/support/fleet-client.ts';
import { consulBinary, withoutGrpc } from '../../../test/support/real-consul.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import { addSsh, sshKeyIn } from './ssh.ts';
import type { Region, Wan } from './wan.ts';

export interface Machine {
  readonly name: string;
  readonly region: Region;
  readonly datacenter: string;
  readonly address: string;
  readonly url: string;
  readonly system: SystemdHost;
  /** At a host it has no token, as the host's programs. */
  readonly api: FleetClient;
}

const consulUnit = `[Service]
Type=notify
User=consul
Group=consul
ExecStart=/usr/bin/consul agent -config-dir=/etc/consul.d/
ExecReload=/bin/kill --signal HUP $MAINPID
KillMode=process
Restart=on-failure
[Install]
WantedBy=multi-user.target
`;

/** A Consul with TLS and ACLs, and with its default timing. Each machine boots systemd, and has both packages. */
export class Site {
  readonly machines: Machine[] = [];
  /** Of all datacenters. */
  readonly servers: Machine[] = [];
  readonly tokens = { root: randomUUID(), app: randomUUID() };
  readonly #wan: Wan;
  readonly #place: string;
  readonly #sshKey: string;
  readonly #gossipKey = randomBytes(32).toString('base64');

  constructor(wan: Wan, place: string) {
    [this.#wan, this.#place] = [wan, place];
    const [arch, tree] = [process.arch as Arch, join(place, 'tree')];
    layOut(tree, arch, `dist/prebuilds/linux-${arch}.node`);
    packNative(tree, arch, this.#package, { deb: { compression: 'none' } });
    this.#tls('ca create');
    this.#sshKey = sshKeyIn(place);
  }

  /** The servers are in eu. The operator works on the first one, and has the files of Consul's authority there. */
  async startServers(count: number): Promise<void> {
    this.#tls('cert create -server');
    for (let n = 1; n <= count; n++) this.servers.push(this.#add(`server-${n}`, 'eu', true));
    await Promise.all(this.servers.map((each) => this.#install(each, true)));
    const { api, system } = must(this.servers[0]);
    for (const end of ['.pem', '-key.pem'])
      system.copy(join(this.#place, `consul-agent-ca${end}`), `root/consul-agent-ca${end}`);
    // Consul 1.8 starts with its legacy ACLs.
    await eventually(async () => (await api.get('/v1/acl/policies')).status === 200);
    const Rules = ['key', 'node', 'service', 'session', 'agent']
      .map((each) => `${each}_prefix "" { policy = "write" }`)
      .join('\n');
    await api.json('/v1/acl/policy', { Name: 'app', Rules });
    await api.json('/v1/acl/token', { SecretID: this.tokens.app, Policies: [{ Name: 'app' }] });
  }

  /** Federates a secondary datacenter with one server. `settings` adds to that server's file. */
  async addDatacenter(name: string, region: Region, settings: (server: Machine) => object): Promise<Machine> {
    this.#tls(`cert create -server -dc=${name}`);
    const server = this.#add(`server-${name}`, region, true, name);
    const federated = {
      retry_join_wan: this.serversOf('dc1').map(({ address }) => address),
      retry_interval_wan: '2s',
      acl: { enable_token_replication: true, tokens: { replication: this.tokens.root } },
    };
    this.servers.push(server);
    server.system.write('etc/consul.d/wan.json', JSON.stringify(federated));
    server.system.write('etc/consul.d/z-own.json', JSON.stringify(settings(server)));
    await this.#install(server, true);
    await eventually(async () => (await server.api.put('/v1/kv/up')).status === 200);
    return server;
  }

  serversOf(datacenter: string): readonly Machine[] {
    return this.servers.filter((each) => each.datacenter === datacenter);
  }

  async addHost(name: string, region: Region): Promise<Machine> {
    const host = this.#add(name, region, false);
    await this.#install(host, true);
    await eventually(async () => (await host.api.put('/v1/kv/up')).status === 200);
    return host;
  }

  /** New machines, with nothing but Grapevine's package. */
  async addMachines(region: Region, count: number): Promise<readonly Machine[]> {
    const added = Array.from({ length: count }, (_, n) => this.#add(`${region}-${n + 1}`, region, true));
    await Promise.all(added.map((each) => this.#install(each, false)));
    return added;
  }

  /** Types a line as root on a server. `ssh` enters another machine's container. */
  type(line: string, at: Machine = must(this.servers[0])): Promise<CommandResult> {
    const [{ system }, env] = [at, this.#operatorEnv(at).join(' ')];
    const entries = this.machines.map(
      (each) => `${each.address}) exec ${each.system.enter().join(' ')} sh -c "\${command#sudo }" ;;`,
    );
    this.#program(
      'grapevine',
      `exec ${system.enter().join(' ')} ${env} env -C "/\${PWD#${system.path('')}}" grapevine "$@"`,
    );
    // Ansible passes options before the address.
    this.#program(
      'ssh',
      `while [ "\${1#10.}" = "$1" ]; do shift; done\nhost=$1\nshift\ncommand=$*\ncase $host in\n${entries.join('\n')}\nesac`,
    );
    return runCommand('sh', ['-ec', line], {
      cwd: system.path('root'),
      env: {
        PATH: `${join(this.#place, 'bin')}:${process.env['PATH']}`,
        LC_ALL: 'C.UTF-8',
        DNS_TOKEN: this.tokens.app,
      },
    });
  }

  /**
   * Runs a script of `migrate init` on the first server, from where it reaches the machines by real ssh. Its questions get a yes.
   * `killAfterMs` gets each printed line, and may say when the script is killed with its ssh processes.
   */
  async runScript(
    line: string,
    killAfterMs?: (printed: string) => number | undefined,
  ): Promise<CommandResult> {
    const first = must(this.servers[0]);
    const [program, ...enter] = first.system.enter();
    const env = [...this.#operatorEnv(first), `DNS_TOKEN=${this.tokens.app}`];
    const child = spawn(program, [...enter, ...env, 'sh', '-c', `cd /root; yes | ${line} 2>&1`], {
      detached: true,
    });
    let stdout = '';
    let killing: NodeJS.Timeout | undefined;
    createInterface(child.stdout).on('line', (printed) => {
      stdout += `${printed}\n`;
      const ms = killAfterMs?.(printed);
      if (ms !== undefined) killing = setTimeout(() => process.kill(-must(child.pid), 'SIGKILL'), ms);
    });
    child.once('exit', () => clearTimeout(killing));
    const [code] = (await once(child, 'close')) as [number | null];
    return { code: code ?? -1, stdout, stderr: '' };
  }

  #operatorEnv({ url }: Machine): readonly string[] {
    return [
      `CONSUL_HTTP_ADDR=${url}`,
      `CONSUL_HTTP_TOKEN=${this.tokens.root}`,
      'CONSUL_CACERT=/etc/consul.d/ca.pem',
      'CONSUL_TLS_SERVER_NAME=localhost',
    ];
  }

  /** The environment of a Consul client that asks this machine. At a host it has no token, as the host's programs. */
  clientEnv({ url }: Machine): Readonly<Record<string, string>> {
    const ofServer = {
      CONSUL_HTTP_TOKEN: this.tokens.app,
      CONSUL_CACERT: join(this.#place, 'consul-agent-ca.pem'),
      CONSUL_TLS_SERVER_NAME: 'localhost',
    };
    return { CONSUL_HTTP_ADDR: url, ...(url.startsWith('https:') && ofServer) };
  }

  /** Returns the command line of the playbook for all machines. */
  playbook(flags: string): string {
    const group = (name: string, machines: readonly Machine[]): string =>
      `[${name}]\n${machines.map((each) => `${each.address} consul_datacenter=${each.datacenter}\n`).join('')}`;
    const hosts = this.machines.filter((each) => !this.servers.includes(each));
    const inventory = join(this.#place, 'inventory');
    writeFileSync(
      inventory,
      group('consul_servers', this.servers) + group('consul_clients', hosts) + ansibleVariables,
    );
    return `/usr/bin/ansible-playbook -i ${inventory} ${this.#place}/tree/deploy/ansible/swap.yml -e packages=${this.#place} ${flags}`;
  }

  async saveLogs(directory: string, machines: readonly Machine[] = this.machines): Promise<void> {
    for (const { name, system } of machines) {
      const journal = await Promise.resolve()
        .then(() => system.command('journalctl --output=cat'))
        .catch(() => undefined);
      if (journal?.stdout) writeFileSync(join(directory, `${name}.log`), journal.stdout);
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.machines.map(({ system }) => system.crash().then(() => system.close())));
  }

  get #package(): string {
    return join(this.#place, `grapevine-1-${architecture()}.deb`);
  }

  #tls(words: string): void {
    execFileSync(consulBinary(), ['tls', ...words.split(' ')], { cwd: this.#place });
  }

  #add(name: string, region: Region, isServer: boolean, datacenter = 'dc1'): Machine {
    const { address, network } = this.#wan.add(name, region);
    const url = isServer ? `https://${address}:8501` : `http://${address}:8500`;
    const ca = readFileSync(join(this.#place, 'consul-agent-ca.pem'), 'utf8');
    const api = new FleetClient(
      url,
      isServer ? { token: this.tokens.root, ca, servername: 'localhost' } : {},
    );
    const machine = {
      name,
      region,
      datacenter,
      address,
      url,
      system: new SystemdHost({ hostname: name, network }),
      api,
    };
    this.machines.push(machine);
    return machine;
  }

  #program(name: string, script: string): void {
    mkdirSync(join(this.#place, 'bin'), { recursive: true });
    writeFileSync(join(this.#place, 'bin', name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }

  async #install(machine: Machine, hasConsul: boolean): Promise<void> {
    const { system } = machine;
    system.copy(this.#package, 'var/cache/grapevine.deb');
    if (hasConsul) {
      system.copy('test/packaging/consul-package', 'srv/consul');
      system.copy(consulBinary(), 'srv/consul/usr/bin/consul');
      system.write('srv/consul/usr/lib/systemd/system/consul.service', consulUnit);
      system.write('srv/consul/etc/consul.d/consul.hcl', 'data_dir = "/opt/consul"\n');
      system.write('etc/consul.d/site.json', JSON.stringify(this.#configuration(machine)));
      system.copy(join(this.#place, 'consul-agent-ca.pem'), 'etc/consul.d/ca.pem');
      for (const end of this.servers.includes(machine) ? ['.pem', '-key.pem'] : [])
        system.copy(
          join(this.#place, `${machine.datacenter}-server-consul-0${end}`),
          `etc/consul.d/server${end}`,
        );
    }
    addSsh(system, this.#sshKey);
    await system.boot();
    if (hasConsul)
      await system.run(
        'chmod -R go-w /srv/consul; dpkg-deb -Znone --build /srv/consul; dpkg -i /srv/consul.deb; rm -r /srv/consul*',
      );
    await system.run('dpkg -i /var/cache/grapevine.deb; rm /var/cache/grapevine.deb');
    if (hasConsul) await system.run('systemctl enable --now --no-block consul');
  }

  #configuration(machine: Machine): object {
    const { root, app } = this.tokens;
    const isServer = this.servers.includes(machine);
    const servers = this.serversOf(machine.datacenter);
    return {
      datacenter: machine.datacenter,
      primary_datacenter: 'dc1',
      bind_addr: machine.address,
      client_addr: machine.address,
      disable_update_check: true,
      encrypt: this.#gossipKey,
      retry_join: servers.map(({ address }) => address),
      retry_interval: '2s',
      ca_file: '/etc/consul.d/ca.pem',
      verify_outgoing: true,
      verify_server_hostname: true,
      ports: { ...(isServer && { http: -1, https: 8501 }), ...withoutGrpc() },
      acl: {
        enabled: true,
        default_policy: 'deny',
        tokens: isServer
          ? { agent: root, ...(machine.datacenter === 'dc1' && { master: root }) }
          : { default: app },
      },
      ...(isServer && {
        server: true,
        bootstrap_expect: servers.length,
        cert_file: '/etc/consul.d/server.pem',
        key_file: '/etc/consul.d/server-key.pem',
      }),
    };
  }
}
