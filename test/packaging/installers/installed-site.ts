import { execFileSync } from 'node:child_process';
import { randomBytes, randomUUID } from 'node:crypto';
import { copyFileSync, linkSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { shellWord } from '../../../compat/text/format.ts';
import { packNative } from '../../../scripts/package/native.ts';
import { layOut, type Arch } from '../../../scripts/package/tree.ts';
import { must } from '../../../src/kernel/assert.ts';
import { runCommand, type CommandResult } from '../../support/agent-process.ts';
import { TestAuthority } from '../../support/certificates.ts';
import { consulBinary } from '../../support/real-consul.ts';
import { SystemdHost } from '../systemd-host.ts';
import { Network } from './network.ts';
import type { Allowed, Survey } from './outsider.ts';
import type { Installer } from './sites.ts';

export interface Machine {
  readonly name: string;
  readonly address: string;
  readonly system: SystemdHost;
}

/** Returns a directory with Consul's program and the package of Grapevine. All machines have links to them. */
export function packPrograms(): string {
  const [place, arch] = [mkdtempSync(join(tmpdir(), 'grapevine-installers-')), process.arch as Arch];
  layOut(join(place, 'tree'), arch, `dist/prebuilds/linux-${arch}.node`);
  packNative(join(place, 'tree'), arch, join(place, 'grapevine.deb'), { deb: { compression: 'none' } });
  copyFileSync(consulBinary(), join(place, 'consul'));
  return place;
}

function hcl(value: object): string {
  return Object.entries(value)
    .map(([key, each]: [string, unknown]) =>
      typeof each === 'object' && each !== null && !Array.isArray(each)
        ? `${key} {\n${hcl(each)}}\n`
        : `${key} = ${JSON.stringify(each)}\n`,
    )
    .join('');
}

/** A service of runit. */
export function addService({ system }: Machine, name: string, user: string, command: string): void {
  system.write(`etc/service/${name}/run`, `#!/bin/sh\nexec chpst -u ${user} ${command} 2>&1\n`, 0o755);
}

/** Servers and one host as an installer leaves them, with the package of Grapevine, and a further machine that only asks. */
export class InstalledSite {
  readonly installer: Installer;
  readonly servers: readonly Machine[];
  readonly host: Machine;
  /** Empty without ACLs. */
  rootToken = '';
  readonly #hostToken: string;
  readonly #programs: string;
  readonly #network = new Network();
  readonly #outsider = this.#network.add();
  readonly #authority = new TestAuthority();
  readonly #gossipKey = randomBytes(32).toString('base64');
  #datacenter = '';

  constructor(installer: Installer, serverCount: number, programs: string) {
    this.installer = installer;
    this.#programs = programs;
    this.#hostToken = installer.acl === undefined ? '' : randomUUID();
    const make = (name: string): Machine => {
      const { address, namespace } = this.#network.add();
      return { name, address, system: new SystemdHost({ hostname: name, network: namespace }) };
    };
    this.servers = Array.from({ length: serverCount }, (_, at) => make(`server-${at + 1}`));
    this.host = make('host');
  }

  get all(): readonly Machine[] {
    return [...this.servers, this.host];
  }

  get first(): Machine {
    return must(this.servers[0]);
  }

  async start(): Promise<void> {
    await Promise.all(this.all.map((each) => this.#install(each)));
    const start = ({ system }: Machine): Promise<string> =>
      system.run(`systemctl enable --now ${this.installer.unit.length > 0 ? 'consul' : 'runit'}`);
    // Consul's agent tries to join only every 30 s.
    await Promise.all([
      ...this.servers.map(start),
      ...(this.installer.acl === undefined ? [delay(3000).then(() => start(this.host))] : []),
    ]);
    if (this.installer.acl !== undefined) await this.#bootstrap().then(() => start(this.host));
    await this.until('a write', async () => (await this.api(this.host, 'PUT /v1/kv/secret')) === true);
    const { Config } = await this.api<{ Config: { Datacenter: string } }>(this.first, 'GET /v1/agent/self');
    this.#datacenter = Config.Datacenter;
  }

  /** Runs lines as root, with the operator's variables. */
  shell({ system }: Machine, script: string): Promise<CommandResult> {
    return system.command(`export ${this.#variables} PATH=/usr/local/bin:$PATH; ${script}`);
  }

  /** Asks the agent of a machine at its localhost, with the operator's token. */
  async api<T = unknown>({ system }: Machine, request: string, body?: object, port = 8500): Promise<T> {
    const [method = '', path = ''] = request.split(' ');
    const { hasOnlyHttps, certificates } = this.installer;
    const [program, ...enter] = system.enter();
    const { code, stdout, stderr } = await runCommand(program, [
      ...[...enter, 'curl', '-sS', '--fail-with-body', '-m', '20', '-X', method],
      ...['-H', `X-Consul-Token: ${this.rootToken}`, ...(body ? ['-d', JSON.stringify(body)] : [])],
      ...(hasOnlyHttps ? ['--cacert', `${certificates?.directory}/ca.pem`] : []),
      `${hasOnlyHttps ? 'https' : 'http'}://127.0.0.1:${port}${path}`,
    ]);
    if (code !== 0) throw new Error(`${request}: ${stderr}${stdout}`);
    return JSON.parse(stdout || 'null') as T;
  }

  /** Each look starts a process, so it looks less often than `eventually`. */
  async until(what: string, holds: () => Promise<boolean>, msMax = 90_000): Promise<void> {
    for (const dueMs = performance.now() + msMax; ; await delay(300)) {
      const result = await holds().catch(String);
      if (result === true) return;
      if (performance.now() > dueMs) throw new Error(`not within ${msMax} ms: ${what}: ${result}`);
    }
  }

  /** Types a line as root on the first server. `ssh` enters another machine's container. */
  type(line: string): Promise<CommandResult> {
    const bin = this.first.system.path('../bin');
    const enter = ({ system }: Machine): string => `exec ${system.enter().join(' ')} env -C /root`;
    const entries = this.all.map((each) => `${each.address}) ${enter(each)} sh -c "$*" ;;`);
    mkdirSync(bin, { recursive: true });
    for (const [name, script] of Object.entries({
      grapevine: `${enter(this.first)} ${this.#variables} grapevine "$@"`,
      ssh: `host=$1\nshift\ncase $host in\n${entries.join('\n')}\n*) exit 255 ;;\nesac`,
    }))
      writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    const env = { PATH: `${bin}:${process.env['PATH']}` };
    return runCommand('sh', ['-ec', line], { cwd: this.first.system.path('root'), env });
  }

  /** What the further machine may do at all listening ports, without credentials and with those of the host. */
  async survey(): Promise<readonly Allowed[]> {
    const ports = await Promise.all(
      this.all.map(async ({ name, address, system }) =>
        Array.from((await system.run('ss -Hlntu')).matchAll(/^(tcp|udp) .*?:(\d+) /gm), ([, kind, port]) => ({
          machine: name,
          address,
          port: Number(port),
          isUdp: kind === 'udp',
        })),
      ),
    );
    const { certificates } = this.installer;
    const read = (name: string): string =>
      readFileSync(this.host.system.path(`${certificates?.directory}/${name}.pem`), 'utf8');
    const pair = certificates?.kind === 'machine' && { cert: read('own'), key: read('own-key') };
    const ofHost = { name: 'a host', token: this.#hostToken, ...(pair && { pair }) };
    const survey: Survey = {
      datacenter: this.#datacenter,
      // Without ACLs and certificates a host has no credentials for these protocols.
      callers: [{ name: 'anybody', token: '' }, ...(ofHost.token !== '' || pair ? [ofHost] : [])],
      ports: ports.flat(),
    };
    const { code, stdout, stderr } = await runCommand(
      'nsenter',
      [`--net=${this.#outsider.namespace}`, process.execPath, 'test/packaging/installers/outsider.ts'],
      { stdin: JSON.stringify(survey), env: { NODE_COMPILE_CACHE: join(this.#programs, 'cache') } },
    );
    if (code !== 0) throw new Error(`the ports were not asked: ${stderr}`);
    return JSON.parse(stdout) as Allowed[];
  }

  async journals(): Promise<string> {
    const script =
      'journalctl --sync; journalctl --no-hostname | grep -vE "from=|accessorID=" | tail -n 40 | cut -c8-400';
    const of = async ({ name, system }: Machine): Promise<string> =>
      `--- ${name}\n${(await system.command(script)).stdout}`;
    return (await Promise.all(this.all.map((each) => of(each).catch(String)))).join('');
  }

  async close(): Promise<void> {
    await Promise.all(this.all.map(({ system }) => system.crash().then(() => system.close())));
    this.#network.close();
    this.#authority.remove();
  }

  get #variables(): string {
    const { hasOnlyHttps, certificates } = this.installer;
    const https = hasOnlyHttps ? ` CONSUL_HTTP_SSL=true CONSUL_CACERT=${certificates?.directory}/ca.pem` : '';
    return `CONSUL_HTTP_TOKEN=${this.rootToken}${https}`;
  }

  async #install(machine: Machine): Promise<void> {
    const { name, address, system } = machine;
    const { user, program, directories, files } = this.installer;
    const facts = {
      name,
      address,
      network: this.#network.range,
      servers: this.servers.map((each) => each.address),
      isServer: machine !== this.host,
      gossipKey: this.#gossipKey,
      token: this.#hostToken,
    };
    for (const [path, content] of Object.entries(files(facts)))
      system.write(
        path,
        typeof content === 'string'
          ? content
          : path.endsWith('.hcl')
            ? hcl(content)
            : JSON.stringify(content),
      );
    this.#writeCertificates(machine);
    this.#writeSupervisor(machine);
    // The container's user is root, so all that sudo has to do is to change it.
    system.write(
      'srv/bin/sudo',
      '#!/bin/sh\n[ "$1" = -u ] || exec "$@"\nuser=$2\nshift 2\nexec runuser -u "$user" -- "$@"\n',
      0o755,
    );
    for (const file of ['consul', 'grapevine.deb'])
      linkSync(join(this.#programs, file), system.path(`srv/${file}`));
    await system.boot();
    await system.run(`id ${user} || useradd -rU ${user}; install -d -o ${user} -g ${user} ${directories.map(shellWord).join(' ')}
      mkdir -p ${dirname(program)}; ln -sf /srv/consul ${program}; ln -sf /srv/bin/* /usr/bin; dpkg -i /srv/grapevine.deb`);
  }

  #writeSupervisor(machine: Machine): void {
    const { system } = machine;
    const { user, program, flags, unit } = this.installer;
    const writeUnit = (name: string, lines: readonly string[]): void =>
      system.write(
        `etc/systemd/system/${name}.service`,
        ['[Unit]', 'Wants=network-online.target', 'After=network-online.target', '[Service]', ...lines]
          .concat('[Install]', 'WantedBy=multi-user.target', '')
          .join('\n'),
      );
    const command = `${program} agent ${flags}`;
    if (unit.length > 0) {
      writeUnit('consul', [
        ...(user === 'root' ? [] : [`User=${user}`, `Group=${user}`]),
        `ExecStart=${command}`,
        ...unit,
      ]);
      return;
    }
    for (const name of ['runsvdir', 'runsv', 'sv', 'chpst'])
      system.copy(execFileSync('which', [name], { encoding: 'utf8' }).trim(), `srv/bin/${name}`);
    writeUnit('runit', ['ExecStart=/usr/bin/runsvdir -P /etc/service']);
    addService(machine, 'consul', user, command);
  }

  #writeCertificates(machine: Machine): void {
    const { name, address, system } = machine;
    if (this.installer.certificates === undefined) return;
    const { directory, kind } = this.installer.certificates;
    system.write(`${directory}/ca.pem`, readFileSync(this.#authority.caFile));
    if (kind === 'server' && machine === this.host) return;
    const names = kind === 'server' ? 'DNS:server.dc1.consul' : `DNS:${name},IP:${address}`;
    const pair = this.#authority.issueWith(name, `subjectAltName=${names},DNS:localhost,IP:127.0.0.1`);
    system.write(`${directory}/own.pem`, readFileSync(pair.certFile));
    system.write(`${directory}/own-key.pem`, readFileSync(pair.keyFile));
  }

  /** No file has a management token. */
  async #bootstrap(): Promise<void> {
    type Token = { readonly SecretID: string };
    const create = (body: object): Promise<Token> => this.api(this.first, 'PUT /v1/acl/token', body);
    await this.until('the first token', async () => {
      this.rootToken = (await this.api<Token>(this.first, 'PUT /v1/acl/bootstrap')).SecretID;
      return true;
    });
    if (this.installer.acl === 'default token') {
      const Rules = Object.entries({ agent: 'read', node: 'write', service: 'write' })
        .map(([kind, policy]) => `${kind}_prefix "" { policy = "${policy}" }`)
        .join('\n');
      await this.api(this.first, 'PUT /v1/acl/policy', { Name: 'nomad', Rules });
      await create({ SecretID: this.#hostToken, Policies: [{ Name: 'nomad' }] });
      return;
    }
    const identity = (NodeName: string): object => ({ NodeIdentities: [{ NodeName, Datacenter: 'dc1' }] });
    await create({ SecretID: this.#hostToken, ...identity('host') });
    for (const server of this.servers) {
      const { SecretID: Token } = await create(identity(server.name));
      await this.until(
        'an agent token',
        async () => (await this.api(server, 'PUT /v1/agent/token/agent', { Token })) === null,
      );
    }
  }
}
