import { randomBytes, randomUUID } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { asTrustAnchors } from '../../compat/connections/authorities.ts';
import { must } from '../../src/kernel/assert.ts';
import { runCommand } from '../support/agent-process.ts';
import { FleetClient } from '../support/fleet-client.ts';
import type { Region } from '../support/reference/machine.ts';
import { Installation } from './installation.ts';
import type { Facts, Installer } from './installer.ts';
import type { Network } from './networks.ts';
import { addSsh, sshKeyIn } from './ssh.ts';
import { SystemdHost } from './systemd-host.ts';

export interface Description {
  readonly installer: Installer;
  /** How many servers dc1 has. They are in eu. */
  readonly servers: number;
  /** The region of each host. */
  readonly hosts: readonly Region[];
  /** The site begins with the package of the last release. */
  readonly hasLastRelease?: boolean;
  /** Whether the machines reach each other by real ssh. Each needs a network namespace for that. */
  readonly hasSsh?: boolean;
  /** The directory for the machines' journals. */
  readonly logs?: string;
}

/** A `gateway` is a new machine for a server of Grapevine, beside Consul's. */
type Role = 'server' | 'host' | 'gateway';

export interface Machine {
  readonly name: string;
  readonly region: Region;
  readonly datacenter: string;
  readonly isServer: boolean;
  readonly address: string;
  readonly url: string;
  readonly system: SystemdHost;
  /** At a host it has no token, as the host's programs. Use `Site.ask` where the agent listens only at its localhost. */
  readonly api: FleetClient;
  client(token?: string): FleetClient;
}

const hostRules = {
  'in files': { key: 'write', node: 'write', service: 'write', session: 'write', agent: 'write' },
  'default token': { agent: 'read', node: 'write', service: 'write' },
};

/** A Consul whose machines boot real systemd, as an installer leaves them. Each also has the package of Grapevine. */
export class Site {
  readonly installer: Installer;
  readonly network: Network;
  readonly installation: Installation;
  readonly logs: string;
  readonly place = mkdtempSync(join(tmpdir(), 'grapevine-site-'));
  /** All that were ever made. */
  readonly machines: Machine[] = [];
  /** Of all datacenters. A test removes those that it has lost. */
  readonly servers: Machine[] = [];
  readonly hosts: Machine[] = [];
  /** Empty without ACLs. */
  readonly tokens = { root: '', app: '' };
  readonly #description: Description;
  readonly #sshKey: string | undefined;
  readonly #gossipKey = randomBytes(32).toString('base64');
  readonly #clients: FleetClient[] = [];

  /** The site closes the network. */
  constructor(description: Description, network: Network) {
    const { installer, hasLastRelease, hasSsh, logs = 'tmp/journals' } = description;
    [this.#description, this.installer, this.network, this.logs] = [description, installer, network, logs];
    mkdirSync(logs, { recursive: true });
    this.installation = new Installation(installer, this.place, hasLastRelease);
    this.#sshKey = hasSsh === true ? sshKeyIn(this.place) : undefined;
    if (installer.acl !== undefined) this.tokens.app = randomUUID();
    if (installer.acl === 'in files') this.tokens.root = randomUUID();
  }

  get all(): readonly Machine[] {
    return [...this.servers, ...this.hosts];
  }

  /** The operator works here, and has the files of Consul's authority in /root. */
  get first(): Machine {
    return must(this.servers[0]);
  }

  serversOf(datacenter: string): readonly Machine[] {
    return this.servers.filter((each) => each.datacenter === datacenter);
  }

  /** Resolves when every machine takes a write. */
  async start(): Promise<void> {
    const { installation, servers, hosts } = this;
    for (let n = 1; n <= this.#description.servers; n++) await this.#make(`server-${n}`, 'server', 'eu');
    for (const [at, region] of this.#description.hosts.entries())
      await this.#make(`host-${at + 1}`, 'host', region);
    await Promise.all(this.all.map((each) => installation.install(each.system, this.#factsOf(each))));
    for (const name of ['consul-agent-ca.pem', 'consul-agent-ca-key.pem'])
      this.first.system.copy(join(this.place, name), `root/${name}`);
    await Promise.all(servers.map(({ system }) => installation.startConsul(system)));
    await this.#createTokens();
    await Promise.all(hosts.map(({ system }) => installation.startConsul(system)));
    for (const machine of this.all) await this.untilWritable(machine);
  }

  /** Federates a secondary datacenter with one server. `settings` adds to that server's file. */
  async addDatacenter(name: string, region: Region, settings: (server: Machine) => object): Promise<Machine> {
    this.installation.issueCertificate(name);
    const server = await this.#make(`server-${name}`, 'server', region, name);
    const federated = {
      retry_join_wan: this.serversOf('dc1').map(({ address }) => address),
      retry_interval_wan: '2s',
      acl: { enable_token_replication: true, tokens: { replication: this.tokens.root } },
    };
    server.system.write('etc/consul.d/wan.json', JSON.stringify(federated));
    server.system.write('etc/consul.d/z-own.json', JSON.stringify(settings(server)));
    await this.installation.install(server.system, this.#factsOf(server));
    await this.installation.startConsul(server.system);
    await this.untilWritable(server);
    return server;
  }

  /** Boots a machine that has nothing installed. The packages are in /var/cache. */
  async add(name: string, role: Role, region: Region = 'eu'): Promise<Machine> {
    const machine = await this.#make(name, role, region);
    await machine.system.boot();
    return machine;
  }

  /** Writes Consul's files and certificates, as the site's automation does. */
  configure(machine: Machine): void {
    this.installation.configure(machine.system, this.#factsOf(machine));
  }

  /** Asks a machine's agent from that machine, with the management token. `request` is like `GET /v1/agent/self`. */
  async ask<T = unknown>(
    { system, url }: Machine,
    request: string,
    body?: object,
    port?: number,
  ): Promise<T> {
    const [method = '', path = ''] = request.split(' ');
    const [program, ...enter] = system.enter();
    const at = new URL(url);
    const { code, stdout, stderr } = await runCommand(program, [
      ...[...enter, 'curl', '-sS', '--fail-with-body', '-m', '20', '-X', method],
      ...['-H', `X-Consul-Token: ${this.tokens.root}`, ...(body ? ['-d', JSON.stringify(body)] : [])],
      ...(at.protocol === 'https:' ? ['--cacert', `${this.installer.certificates?.directory}/ca.pem`] : []),
      ...['--connect-to', `::${at.hostname}:${port ?? at.port}`, `${at.protocol}//localhost${path}`],
    ]);
    if (code !== 0) throw new Error(`${request}: ${stderr}${stdout}`);
    return JSON.parse(stdout || 'null') as T;
  }

  /** Each look starts a process, so it looks less often than `eventually`. */
  async until(what: string, holds: () => Promise<boolean>, msMax = 180_000): Promise<void> {
    for (const dueMs = performance.now() + msMax; ; await delay(300)) {
      const result = await holds().catch(String);
      if (result === true) return;
      if (performance.now() > dueMs) throw new Error(`not within ${msMax} ms: ${what}: ${result}`);
    }
  }

  untilWritable(machine: Machine): Promise<void> {
    return this.until(
      `a write at ${machine.name}`,
      async () => (await this.ask(machine, 'PUT /v1/kv/up')) === true,
    );
  }

  /** The variables of a program beside the containers that is a client of this machine. */
  clientEnv({ url, isServer }: Machine, token = this.tokens.app): Readonly<Record<string, string>> {
    return {
      CONSUL_HTTP_ADDR: url,
      ...(isServer && { CONSUL_HTTP_TOKEN: token }),
      ...(url.startsWith('https:') && {
        CONSUL_CACERT: this.installation.caFile,
        CONSUL_TLS_SERVER_NAME: 'localhost',
      }),
    };
  }

  async saveLogs(machines: readonly Machine[] = this.machines): Promise<void> {
    for (const { name, system } of machines.filter((each) => each.system.isRunning)) {
      const { stdout } = await system.command('journalctl --sync; journalctl --output=cat');
      writeFileSync(join(this.logs, `${name}.log`), stdout);
    }
  }

  async close(): Promise<void> {
    await this.saveLogs();
    for (const client of this.#clients) client.close();
    await Promise.all(this.machines.map(({ system }) => system.crash().then(() => system.close())));
    await this.network.close();
    this.installation.close();
    rmSync(this.place, { recursive: true, force: true });
  }

  async #make(name: string, role: Role, region: Region, datacenter = 'dc1'): Promise<Machine> {
    const { address, namespace } = await this.network.add(name, region);
    const identity = { name, region, datacenter, address, isServer: role !== 'host' };
    const { url: urlOf, hasOnlyHttps } = this.installer;
    const url = urlOf?.(this.#factsOf(identity)) ?? `http${hasOnlyHttps ? 's' : ''}://127.0.0.1:8500`;
    const ca = asTrustAnchors(readFileSync(this.installation.caFile, 'utf8'));
    const client = (token?: string): FleetClient => {
      const made = new FleetClient(url, { ca, servername: 'localhost', ...(token && { token }) });
      this.#clients.push(made);
      return made;
    };
    // A real server has cores of its own, and does not wait for the hosts' programs or the operator's commands.
    const system = new SystemdHost({
      hostname: name,
      network: namespace,
      cpuShare: identity.isServer ? 8 : 1,
    });
    this.installation.provide(system);
    if (this.#sshKey !== undefined) addSsh(system, this.#sshKey);
    const api = client(identity.isServer ? this.tokens.root : undefined);
    const machine = { ...identity, url, system, api, client };
    this.machines.push(machine);
    if (role !== 'gateway') (role === 'server' ? this.servers : this.hosts).push(machine);
    return machine;
  }

  #factsOf(machine: Pick<Machine, 'name' | 'address' | 'datacenter' | 'isServer'>): Facts {
    return {
      ...machine,
      network: this.network.range,
      servers: this.serversOf(machine.datacenter).map(({ address }) => address),
      gossipKey: this.#gossipKey,
      token: this.tokens.app,
      rootToken: this.installer.acl === 'in files' ? this.tokens.root : '',
    };
  }

  async #createTokens(): Promise<void> {
    type Token = { readonly SecretID: string };
    const { first, tokens, installer } = this;
    if (installer.acl === undefined) return;
    await this.until('the management token', async () => {
      tokens.root ||= (await this.ask<Token>(first, 'PUT /v1/acl/bootstrap')).SecretID;
      // Consul 1.8 starts with its legacy ACLs.
      return Array.isArray(await this.ask(first, 'GET /v1/acl/policies'));
    });
    const create = (body: object): Promise<Token> => this.ask(first, 'PUT /v1/acl/token', body);
    if (installer.acl !== 'node identity') {
      const Rules = Object.entries(hostRules[installer.acl])
        .map(([kind, policy]) => `${kind}_prefix "" { policy = "${policy}" }`)
        .join('\n');
      await this.ask(first, 'PUT /v1/acl/policy', { Name: 'app', Rules });
      await create({ SecretID: tokens.app, Policies: [{ Name: 'app' }] });
      return;
    }
    const identityOf = ({ name }: Machine): object => ({
      NodeIdentities: [{ NodeName: name, Datacenter: 'dc1' }],
    });
    await create({ SecretID: tokens.app, ...identityOf(must(this.hosts[0])) });
    for (const server of this.servers) {
      const { SecretID: Token } = await create(identityOf(server));
      await this.until(
        'an agent token',
        async () => (await this.ask(server, 'PUT /v1/agent/token/agent', { Token })) === null,
      );
    }
  }
}
