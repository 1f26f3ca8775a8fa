import { randomBytes, randomUUID } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must } from '../../../src/kernel/assert.ts';
import { type CommandResult, runCommand } from '../agent-process.ts';
import { TestAuthority } from '../certificates.ts';
import { until } from '../until.ts';
import { Balancer } from './balancer.ts';
import { consul } from './consul.ts';
import { fleetFile, grapevine } from './grapevine.ts';
import { Machine, type Region } from './machine.ts';
import { loopbackSite, type Site } from './site.ts';
import type { System, Tokens } from './system.ts';
import { patientFlags } from '../patience.ts';

/** The datacenter of each region. */
const layouts = {
  'one region': { eu: 'dc1' },
  'two regions': { eu: 'dc1', us: 'dc1' },
  'three regions': { eu: 'dc1', us: 'dc1', ap: 'dc1' },
  'two datacenters': { eu: 'dc1', us: 'dc2' },
  /** For Consul, and for the gateways that migrate it. */
  'three datacenters': { eu: 'dc1', us: 'dc2', ap: 'dc3' },
};

export interface FleetOptions {
  readonly system?: 'grapevine' | 'consul';
  /** By default one datacenter with two regions. */
  readonly layout?: keyof typeof layouts;
  /** 1: a lone server in place of three, for data that the machine cannot hold three times. */
  readonly serversMax?: number;
  /** The region of each host. They are named `web-1`, `web-2` and so on. */
  readonly hosts?: readonly Region[];
  /** A fleet of Consul to migrate. The gateways use its CA, tokens and site, and `swap` takes over its hosts. */
  readonly source?: ReferenceFleet;
  /** Further configuration, which wins over the files of deploy/fleet. */
  readonly serverConfig?: object;
  readonly hostConfig?: object;
  readonly site?: Site;
  /** Is called for each machine before its first start. */
  readonly prepare?: (machine: Machine, authority: TestAuthority, servers: readonly Machine[]) => void;
  /** Runs in place of this tree's `grapevine`, such as the last release. */
  readonly program?: () => readonly string[];
}

/**
 * The fleet of deploy/fleet as processes: in each region three servers with TLS, a gossip key and ACLs that deny by
 * default; hosts with tokens of their own; and a round-robin balancer in front of the servers of `eu`. With
 * `system: 'consul'` it is the same layout of a real Consul and its client agents.
 *
 *     const consul = await ReferenceFleet.start({ system: 'consul', layout: 'one region', hosts: ['eu'] });
 *     const fleet = await ReferenceFleet.start({ source: consul });
 *     fleet.takeOver(consul.balancer);
 *     await fleet.run(['migrate', 'run', '-to=local-reads']);
 *     await fleet.swap(consul.machine('web-1'));
 */
export class ReferenceFleet {
  readonly servers: Machine[] = [];
  readonly hosts: Machine[] = [];
  readonly tokens: Tokens;
  /** By the name of the host. */
  readonly hostTokens = new Map<string, string>();
  readonly caFile: string;
  readonly balancer: Balancer;
  readonly #options: FleetOptions;
  readonly #system: System;
  readonly #site: Site;
  readonly #authority: TestAuthority;
  readonly #gossipKey = randomBytes(32).toString('base64');
  readonly #directory = mkdtempSync(join(tmpdir(), 'grapevine-fleet-'));
  /** Also those that were replaced. */
  readonly #machines: Machine[] = [];

  private constructor(options: FleetOptions, site: Site, authority: TestAuthority, balancer: Balancer) {
    this.#options = options;
    this.#system = options.system === 'consul' ? consul : grapevine;
    this.#site = site;
    this.#authority = authority;
    this.caFile = authority.caFile;
    this.balancer = balancer;
    this.tokens = options.source?.tokens ?? {
      root: randomUUID(),
      app: randomUUID(),
      dns: randomUUID(),
      migration: randomUUID(),
    };
  }

  /** Resolves when every region tolerates a failure, and every host's service passes. */
  static async start(options: FleetOptions = {}): Promise<ReferenceFleet> {
    const { source } = options;
    const site = source === undefined ? (options.site ?? (await loopbackSite())) : source.#site;
    const authority = source === undefined ? new TestAuthority() : source.#authority;
    const balancer = await Balancer.start(readFileSync(authority.caFile, 'utf8'));
    const fleet = new ReferenceFleet(options, site, authority, balancer);
    try {
      await fleet.#start();
      return fleet;
    } catch (cause) {
      const output = fleet.output();
      await fleet.close();
      throw new Error(`the fleet did not start: ${String(cause)}\n${output}`, { cause });
    }
  }

  machine(name: string): Machine {
    return must(
      this.#machines.find((machine) => machine.name === name),
      `the fleet has a machine ${name}`,
    );
  }

  /** The server that leads the group of its region, or Consul's Raft, as `through` knows it. Not while Consul owns the keys. */
  async leader(through: Machine = must(this.servers[0])): Promise<Machine> {
    let leader: Machine | undefined;
    await eventually(async () => {
      const named = await through.api.json<string>('/v1/status/leader');
      leader = this.servers.find(({ address }) => named.startsWith(`${address}:`));
      return leader !== undefined;
    });
    return must(leader);
  }

  /** Runs a command of `grapevine` or `consul` against a machine, with the management token. */
  command(
    args: readonly string[],
    at: Machine = must(this.servers[0]),
    onLine?: (line: string) => void,
  ): Promise<CommandResult> {
    const [program, ...first] = this.#system.program();
    const env = { CONSUL_HTTP_ADDR: at.url, CONSUL_HTTP_TOKEN: this.tokens.root, CONSUL_CACERT: this.caFile };
    const flags = args[0] === 'migrate' && args[1] === 'run' ? patientFlags : [];
    return runCommand(must(program), [...first, ...args, ...flags], { env, onLine });
  }

  /** As `command`, for one that must succeed. Returns its standard output. */
  async run(args: readonly string[], at?: Machine, onLine?: (line: string) => void): Promise<string> {
    const { code, stdout, stderr } = await this.command(args, at, onLine);
    if (code !== 0) throw new Error(`"${args.join(' ')}" exited with ${code}:\n${stdout}${stderr}`);
    return stdout;
  }

  /** Points a balancer, such as that of the Consul that is migrated, at this fleet's servers in `eu`. */
  takeOver(balancer: Balancer): void {
    balancer.pointAt(this.#serversOf('eu'), this.#system.isHealthy);
  }

  /** The command line that swaps a host of Consul. It must run in the host's directory. */
  swapCommand(host: Machine): readonly string[] {
    const gateways = this.#serversOf(host.region).map(({ url }) => `-gateway=${url}`);
    return [...(this.#options.program?.() ?? grapevine.program()), 'swap', '-config-dir=.', ...gateways];
  }

  /** Replaces Consul's agent on one of its hosts with a light agent. */
  swap(host: Machine, ...flags: readonly string[]): Promise<void> {
    const isLight = (): Promise<boolean> => grapevine.isHealthy(host, AbortSignal.timeout(5000));
    return host.start([...this.swapCommand(host), ...flags], isLight);
  }

  /** Starts a server with a new name and address. Nothing else is told of it but the balancer. */
  async addServer(name: string, region: Region): Promise<Machine> {
    const server = await this.#add(name, region, true);
    await this.#boot(server);
    this.takeOver(this.balancer);
    return server;
  }

  /** Starts a further host, with a token for its name. */
  async addHost(name: string, region: Region): Promise<Machine> {
    const host = await this.#add(name, region, false);
    // A host of Consul and one of the gateways may have one name.
    await this.#createHostToken(name, `${name}-${randomUUID()}`);
    await this.#boot(host);
    return host;
  }

  /** Takes a server out of `servers` and the balancer. Its process is left as it is. */
  forget(server: Machine): void {
    this.servers.splice(this.servers.indexOf(server), 1);
    this.takeOver(this.balancer);
  }

  /** Waits until every server is healthy, and every region tolerates a failure. */
  async untilWhole(msMax?: number): Promise<void> {
    const isWhole = async (server: Machine): Promise<boolean> => {
      const peers = this.servers.filter(({ datacenter }) => datacenter === server.datacenter);
      return (
        (await this.#system.isHealthy(server, AbortSignal.timeout(5000))) &&
        (this.#options.serversMax === 1 || this.#system.isWhole(server, peers))
      );
    };
    await Promise.all(this.servers.map((server) => eventually(() => isWhole(server), msMax)));
  }

  /** The end of each machine's log. */
  output(linesMax = 40): string {
    return this.#machines
      .map((machine) => `--- ${machine.name}\n${machine.output().split('\n').slice(-linesMax).join('\n')}`)
      .join('\n');
  }

  /** Close the gateways before their source. */
  async close(): Promise<void> {
    this.balancer.close();
    await Promise.all(this.#machines.map((machine) => machine.close()));
    if (this.#options.source === undefined) {
      this.#authority.remove();
      await this.#site.close();
    }
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  }

  async #start(): Promise<void> {
    const { source, hosts = [] } = this.#options;
    const isFederated = this.#datacenters.us === 'dc2';
    for (const region of Object.keys(this.#datacenters) as Region[])
      for (const name of this.#system.serverNames(region, isFederated).slice(0, this.#options.serversMax))
        await this.#add(name, region, true);
    for (const [n, region] of hosts.entries()) await this.#add(`web-${n + 1}`, region, false);
    await allOf(this.#serversOf('eu').map((server) => this.#boot(server)));
    // So Consul's leader is in the first region too.
    if (this.#system === consul) await this.leader();
    await allOf(this.servers.filter(({ region }) => region !== 'eu').map((server) => this.#boot(server)));
    if (source === undefined) {
      for (const name of ['app', 'dns', 'migration'] as const)
        await this.#createToken(name, fleetFile(`policies/${name}.hcl`), this.tokens[name]);
      if (isFederated && this.#system === grapevine) await this.#followAcls();
    }
    for (const { name } of this.hosts) await this.#createHostToken(name);
    await this.untilWhole();
    await allOf(this.hosts.map((host) => this.#boot(host)));
    await Promise.all(this.hosts.map((host) => eventually(() => showsItselfPassing(host))));
    this.takeOver(this.balancer);
  }

  get #datacenters(): Partial<Record<Region, string>> {
    return layouts[this.#options.layout ?? 'two regions'];
  }

  #serversOf(region: Region): readonly Machine[] {
    return this.servers.filter((server) => server.region === region);
  }

  async #add(name: string, region: Region, isServer: boolean): Promise<Machine> {
    const datacenter = this.#datacenters[region] ?? 'dc1';
    const credentials = { token: this.tokens.root, ca: readFileSync(this.caFile, 'utf8') };
    const directory = join(this.#directory, name);
    const spot = await this.#site.add(name);
    const machine = new Machine({ ...spot, name, region, datacenter, isServer, directory, credentials });
    machine.write('tls/ca.pem', credentials.ca);
    if (isServer) {
      const { certFile, keyFile } = this.#authority.issue(name, `server.${datacenter}.consul`, spot.address);
      machine.write('tls/server.pem', readFileSync(certFile, 'utf8'));
      machine.write('tls/server-key.pem', readFileSync(keyFile, 'utf8'));
    } else {
      this.hostTokens.set(name, randomUUID());
    }
    (isServer ? this.servers : this.hosts).push(machine);
    this.#machines.push(machine);
    return machine;
  }

  #boot(machine: Machine): Promise<void> {
    const { source, serverConfig, hostConfig, prepare, program } = this.#options;
    this.#system.configure(machine, {
      servers: this.servers,
      tokens: this.tokens,
      gossipKey: this.#gossipKey,
      source: source?.servers,
      hostToken: this.hostTokens.get(machine.name),
    });
    machine.write('y-test.json', JSON.stringify((machine.isServer ? serverConfig : hostConfig) ?? {}));
    if (machine.isServer && this.#options.serversMax === 1)
      machine.write('y-lone.json', JSON.stringify({ bootstrap_expect: this.servers.length === 1 ? 1 : 0 }));
    prepare?.(machine, this.#authority, this.servers);
    return machine.start([...(program?.() ?? this.#system.program()), 'agent', '-config-dir=.']);
  }

  #createHostToken(name: string, policy = name): Promise<void> {
    const rules = fleetFile('policies/host.hcl').replaceAll('HOST', name);
    return this.#createToken(policy, rules, must(this.hostTokens.get(name)));
  }

  async #createToken(name: string, rules: string, secret: string): Promise<void> {
    const { api } = must(this.servers[0]);
    await eventually(async () => (await api.get('/v1/acl/token/self')).status === 200);
    await api.json('/v1/acl/policy', { Name: name, Rules: rules });
    await api.json('/v1/acl/token', { SecretID: secret, Description: name, Policies: [{ Name: name }] });
  }

  async #followAcls(): Promise<void> {
    const follower = must(this.#serversOf('us')[0]);
    await this.run(['share', '-acl']);
    await eventually(async () =>
      (await follower.api.json<string[]>('/v1/catalog/datacenters')).includes('dc1'),
    );
    await this.leader(follower);
    await this.run(['follow', 'dc1', '-acl'], follower);
  }
}

/** Waits for a condition that may also throw while it does not hold. The last error is the cause of a timeout. */
export async function eventually(condition: () => Promise<boolean>, msMax = 180_000): Promise<void> {
  let last: unknown;
  const holds = (): Promise<boolean> =>
    condition().catch((error: unknown) => {
      last = error;
      return false;
    });
  await until(holds, msMax).catch(() => {
    throw new Error(`not within ${msMax} ms: ${String(condition)}; last error: ${String(last)}`, {
      cause: last,
    });
  });
}

/** Unlike `Promise.all` it waits for the others after a failure, so that no process starts after `close`. */
async function allOf(starts: readonly Promise<void>[]): Promise<void> {
  await Promise.allSettled(starts);
  await Promise.all(starts);
}

async function showsItselfPassing({ api, name }: Machine): Promise<boolean> {
  const instances = await api.json<{ Node: { Node: string } }[]>('/v1/health/service/web?passing');
  return instances.some(({ Node }) => Node.Node === name);
}
