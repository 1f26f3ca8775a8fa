import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, type AddressInfo } from 'node:net';
import { pipeline } from 'node:stream';
import { createServer, type Server } from 'node:tls';
import { randomUUID } from 'node:crypto';
import { runCommand, type CommandResult } from '../../test/support/agent-process.ts';
import { TestAuthority } from '../../test/support/certificates.ts';
import { startConsulHost, type ConsulHost } from '../../test/support/consul-host.ts';
import { FleetClient, type FleetAnswer } from '../../test/support/fleet-client.ts';
import { FleetProcess } from '../../test/support/fleet-process.ts';
import { consulBinary } from '../../test/support/real-consul.ts';
import { gatewayCommand } from '../../test/support/gateway-process.ts';
import { SourceCluster } from '../../test/support/source-cluster.ts';
import { until } from '../../test/support/until.ts';
import { Balancer } from './balancer.ts';

const write = (...resources: readonly string[]): string =>
  resources.map((resource) => `${resource}_prefix "" { policy = "write" }`).join('\n');

/** The policies of the day's tokens. That of `migration` is the runbook's. */
const policies = {
  migration: `${write('key', 'node', 'service', 'session', 'query')}
    agent_prefix "" { policy = "read" }
    operator = "read"
    acl = "read"`,
  host: write('node', 'service', 'agent'),
  app: `${write('key', 'session', 'service')} node_prefix "" { policy = "read" } agent_prefix "" { policy = "read" }`,
  dns: 'node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }',
};

/** What the support code reads without a token, to see that an agent serves. */
const anonymousRules = 'node_prefix "" { policy = "read" } key "_gw/absent" { policy = "read" }';

/** A client that sends a token with each request. */
export class TokenClient extends FleetClient {
  readonly #token: string;

  constructor(url: string, token: string) {
    super(url);
    this.#token = token;
  }

  override ask(method: string, path: string, body?: string, signal?: AbortSignal): Promise<FleetAnswer> {
    return super.ask(method, `${path}${path.includes('?') ? '&' : '?'}token=${this.#token}`, body, signal);
  }
}

/**
 * The day of docs/runbook.md: three Consul servers with ACLs and TLS, two client agents, and two gateways whose configuration
 * says nothing about ACLs. Clients that hold locks begin at Consul, behind `balancer`.
 */
export class MigrationDay {
  readonly tokens = {
    root: randomUUID(),
    migration: randomUUID(),
    host: randomUUID(),
    app: randomUUID(),
    dns: randomUUID(),
  };
  /** What the operator has typed. The swaps of hosts are not counted. */
  readonly commands: string[] = [];
  consul!: SourceCluster;
  fleet!: FleetProcess;
  balancer!: Balancer;
  readonly #authority = new TestAuthority();
  readonly #hosts: ConsulHost[] = [];
  #tlsFront: Server | undefined;

  async start(): Promise<void> {
    const { root, host, migration } = this.tokens;
    const { caFile } = this.#authority;
    const { certFile, keyFile } = this.#authority.issue('consul', 'server.dc1.consul');
    const tls = { ca_file: caFile, cert_file: certFile, key_file: keyFile, verify_outgoing: true };
    const joinToken = randomUUID();
    const acl = { enabled: true, default_policy: 'deny' };
    this.consul = await SourceCluster.start(3, {
      https: true,
      joinToken,
      config: {
        ...tls,
        verify_incoming_rpc: true,
        // Consul's default: no election while the machine is busy.
        performance: { raft_multiplier: 5 },
        acl: { ...acl, tokens: { master: root, agent: root, default: root, agent_master: joinToken } },
      },
    });
    await this.#makeTokens();
    const { first } = this.consul;
    this.balancer = await Balancer.start(first.agent.url);
    this.fleet = await FleetProcess.start({
      regions: ['eu', 'eu'],
      config: {
        // A session ends with its gateway, so a busy gateway must not count as failed.
        gossip_lan: { probe_interval: '5s', probe_timeout: '3s' },
        migration: {
          source: this.consul.httpsUrls,
          ca_file: caFile,
          token: migration,
          shadow: { percent: 100 },
          limits: { lag: '30s', hold: '10s' },
        },
      },
    });
    // The hosts have verify_outgoing, and the gateways of this fleet speak plain HTTP.
    const pair = { cert: readFileSync(certFile), key: readFileSync(keyFile) };
    const front = createServer(pair, (socket) => {
      const behind = connect(this.fleet.gateway('g1').agent.httpPort, '127.0.0.1');
      pipeline(socket, behind, socket, () => undefined);
    });
    this.#tlsFront = front;
    await once(front.listen(0, '127.0.0.1'), 'listening');
    const gatewayUrl = `https://127.0.0.1:${(front.address() as AddressInfo).port}`;
    await Promise.all(
      ['web-1', 'web-2'].map(async (name) => {
        const config = {
          ...tls,
          node_name: name,
          acl: { ...acl, tokens: { agent: host } },
          services: [{ name: 'web', port: 80, token: host, check: { ttl: '1h', status: 'passing' } }],
        };
        this.#hosts.push(await startConsulHost(first.agent, gatewayUrl, config));
      }),
    );
  }

  /** Plays the day up to the end of Consul. `after` is called after each part, with its name. */
  async play(after: (part: string) => Promise<void>): Promise<void> {
    const run = (to: string): Promise<string> =>
      this.#type('g1', 'migrate', 'run', `-to=${to}`, '-evidence=1s', '-yes');
    this.balancer.moveTo(this.fleet.gateway('g2').agent.url);
    for (const { name } of this.fleet.gateways)
      await this.#type(name, 'acl', 'set-agent-token', 'dns', this.tokens.dns);
    await this.#type('g1', 'migrate', 'plan');
    await after('passthrough');
    await run('local-reads');
    await Promise.all(this.#hosts.map((host) => host.swap(`-token=${this.tokens.host}`)));
    await after('local-reads');
    await this.#saveConsul();
    await this.#type('g1', 'migrate', 'report', '-evidence=1s');
    await run('cutover');
    await after('cutover');
    await run('local-reads');
    await after('rollback');
    await run('cutover');
    await after('second cutover');
    const said = await this.#type(
      'g1',
      'migrate',
      'finish',
      `-from=${this.consul.httpsUrls[0] ?? ''}`,
      '-yes',
    );
    if (!said.endsWith('Consul can be turned off.\n')) throw new Error(said);
    await after('finish');
    await Promise.all(this.consul.servers.map(({ agent }) => agent.kill()));
    await this.#type('g2', 'migrate', 'status');
    await after('Consul is off');
  }

  async close(): Promise<void> {
    this.balancer?.close();
    this.#tlsFront?.close();
    await Promise.all(this.#hosts.map((host) => host.stop()));
    await this.fleet?.close();
    await Promise.all(this.consul?.servers.map(({ agent }) => agent.kill()) ?? []);
    await this.consul?.stop();
    this.#authority.remove();
  }

  /** Runs `grapevine` against a gateway, in the operator's environment. */
  cli(gateway: string, ...args: readonly string[]): Promise<CommandResult> {
    const [program, ...first] = gatewayCommand();
    const env = {
      CONSUL_HTTP_ADDR: this.fleet.gateway(gateway).agent.url,
      CONSUL_HTTP_TOKEN: this.tokens.root,
      CONSUL_CACERT: this.#authority.caFile,
    };
    return runCommand(program, [...first, ...args], { env });
  }

  /** A command of the runbook, which must succeed. Resolves to its output. */
  async #type(gateway: string, ...args: readonly string[]): Promise<string> {
    this.commands.push(args.join(' '));
    const { code, stdout, stderr } = await this.cli(gateway, ...args);
    if (code !== 0) throw new Error(`"grapevine ${args.join(' ')}" ended with ${code}:\n${stdout}${stderr}`);
    return stdout;
  }

  /** With Consul's own program, through a gateway. */
  async #saveConsul(): Promise<void> {
    const args = ['snapshot', 'save', `${this.#authority.directory}/consul.snap`];
    this.commands.push(args.join(' '));
    const env = { CONSUL_HTTP_ADDR: this.fleet.gateway('g1').agent.url, CONSUL_HTTP_TOKEN: this.tokens.root };
    const { code, stderr } = await runCommand(consulBinary(), args, { env });
    if (code !== 0) throw new Error(`"consul snapshot save" ended with ${code}: ${stderr}`);
  }

  async #makeTokens(): Promise<void> {
    const { client } = this.consul.first;
    // Consul 1.8 refuses policies until all servers have left its legacy mode.
    for (const server of this.consul.servers)
      await until(async () => (await server.client.get('/v1/acl/policies')).status === 200);
    const policy = (Name: string, Rules: string): Promise<{ ID: string }> =>
      client.json('/v1/acl/policy', { Name, Rules });
    for (const [name, rules] of Object.entries(policies)) {
      const SecretID = this.tokens[name as keyof typeof policies];
      await client.json('/v1/acl/token', { SecretID, Policies: [{ ID: (await policy(name, rules)).ID }] });
    }
    const { ID } = await policy('anonymous', anonymousRules);
    await client.json('/v1/acl/token/00000000-0000-0000-0000-000000000002', { Policies: [{ ID }] });
    // The servers had a default token only to be set up.
    for (const server of this.consul.servers)
      await server.client.put('/v1/agent/token/default', '{"Token":""}');
  }
}
