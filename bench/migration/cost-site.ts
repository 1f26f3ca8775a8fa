import { randomBytes, randomUUID } from 'node:crypto';
import { appendFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { must } from '../../src/kernel/assert.ts';
import type { Phase } from '../../src/state/migration/phases.ts';
import { runCommand, type AgentProcess } from '../../test/support/agent-process.ts';
import { TestAuthority, type CertificatePair } from '../../test/support/certificates.ts';
import { FleetClient } from '../../test/support/fleet-client.ts';
import { gatewayCommand } from '../../test/support/gateway-process.ts';
import { consulBinary, withoutGrpc } from '../../test/support/real-consul.ts';
import { eventually } from '../../test/support/reference/fleet.ts';
import { Machine } from '../../test/support/reference/machine.ts';
import { loopbackSite, type Site } from '../../test/support/reference/site.ts';

/**
 * - `plain`: clients use the three servers, over HTTP;
 * - `tls`: the servers have only HTTPS, and encrypt their RPC and gossip;
 * - `agent`: clients use one host, whose agent of Consul is swapped for a light agent.
 */
export const variants = ['plain', 'tls', 'agent'] as const;
export type Variant = (typeof variants)[number];

const [apiPort, proxyPort, movedPort] = [8500, 8400, 18_500];
const evidenceGates = ['staleness', 'non-transient', 'sessions', 'tail-lag', 'bypass-writes'];

export interface SiteOptions {
  /** Default: 3. */
  readonly servers?: number;
  /** Further settings of Consul, and of the gateways. */
  readonly config?: object;
  readonly gatewayHcl?: string;
}

/** Three servers of Consul with ACLs, which are migrated in place as the runbook says. The gateways have default settings. */
export class CostSite {
  readonly rootToken = randomUUID();
  readonly consuls = new Map<Machine, AgentProcess>();
  /** Gateways, light agents or bare proxies. */
  readonly fronts: AgentProcess[] = [];
  readonly #variant: Variant;
  readonly #options: SiteOptions;
  readonly #directory = mkdtempSync(join(tmpdir(), 'grapevine-cost-'));
  readonly #authority = new TestAuthority();
  readonly #certificates = new Map<Machine, CertificatePair>();
  readonly #servers: Machine[] = [];
  readonly #hosts: Machine[] = [];
  readonly #clients: FleetClient[] = [];
  #network: Site | undefined;
  #port = apiPort;

  constructor(variant: Variant, options: SiteOptions = {}) {
    this.#options = options;
    this.#variant = variant;
  }

  /** Where clients send their requests now. */
  get urls(): readonly string[] {
    return this.#entries.map((machine) => this.#url(machine, this.#port));
  }

  get #entries(): readonly Machine[] {
    return this.#variant === 'agent' ? this.#hosts : this.#servers;
  }

  /** It is closed with the site. */
  client(url: string, token: string = this.rootToken): FleetClient {
    const client = new FleetClient(url, { token, ca: readFileSync(this.#authority.caFile, 'utf8') });
    this.#clients.push(client);
    return client;
  }

  async start(): Promise<void> {
    const network = (this.#network = await loopbackSite());
    const servers = Array.from({ length: this.#options.servers ?? 3 }, (_, at) => `server-${at + 1}`);
    for (const name of [...servers, ...(this.#variant === 'agent' ? ['host'] : [])]) {
      const isServer = name !== 'host';
      const facts = {
        name,
        isServer,
        region: 'eu',
        datacenter: 'dc1',
        credentials: { token: '', ca: '' },
      } as const;
      const machine = new Machine({
        ...facts,
        ...(await network.add(name)),
        directory: join(this.#directory, name),
      });
      (isServer ? this.#servers : this.#hosts).push(machine);
      if (this.#variant === 'tls')
        this.#certificates.set(machine, this.#authority.issue(name, 'server.dc1.consul', machine.address));
    }
    const gossipKey = randomBytes(32).toString('base64');
    const machines = [...this.#servers, ...this.#hosts];
    for (const machine of machines) {
      machine.write('consul.json', JSON.stringify(this.#configuration(machine, gossipKey)));
      await this.#startConsul(machine, apiPort);
    }
    for (const machine of machines) await eventually(this.#responds(machine, apiPort, '/v1/acl/tokens'));
  }

  async behindProxies<T>(work: () => Promise<T>): Promise<T> {
    for (const machine of this.#entries) {
      const pair = this.#certificates.get(machine);
      const files = pair ? [this.#authority.caFile, pair.certFile, pair.keyFile] : [];
      const program = [process.execPath, join(import.meta.dirname, 'bare-proxy.ts')];
      await machine.start(
        [...program, machine.address, `${proxyPort}`, `${apiPort}`, ...files],
        this.#responds(machine, proxyPort),
      );
      this.fronts.push(machine.process);
    }
    this.#port = proxyPort;
    const result = await work();
    this.#port = apiPort;
    await Promise.all(this.fronts.splice(0).map((proxy) => proxy.kill()));
    return result;
  }

  async swap(): Promise<void> {
    await this.#swapServers();
    await this.#swapHosts();
  }

  async #swapServers(): Promise<void> {
    await this.#run(['migrate', 'init', `-out=${this.#directory}/files`]);
    const ownFile = `${this.#directory}/files/grapevine-agent.hcl`;
    appendFileSync(ownFile, this.#options.gatewayHcl ?? '');
    const swap = ['swap', '-config-dir=.', `-config-file=${ownFile}`];
    for (const server of this.#servers) {
      await server.start([...gatewayCommand(), ...swap], () => Promise.resolve(true));
      this.fronts.push(server.process);
    }
    await eventually(() =>
      Promise.resolve(this.fronts.every((each) => each.output().includes('is running'))),
    );
    for (const server of this.#servers) {
      const takePorts = (): Promise<string> => this.#run([...swap, '-take-ports'], server);
      const flag = must(/^ {2}'(-hcl=.*)'$/m.exec(await takePorts())?.[1]);
      await this.consuls.get(server)?.kill();
      await this.#startConsul(server, movedPort, flag);
      await takePorts();
    }
  }

  async #swapHosts(): Promise<void> {
    for (const host of this.#hosts) {
      await host.start(
        [...gatewayCommand(), 'swap', '-config-dir=.', '-keep-node'],
        this.#responds(host, apiPort, '/v1/grapevine/ready'),
      );
      this.consuls.delete(host);
      this.fronts.push(host.process);
    }
  }

  /** Only the gates that wait for evidence are skipped. */
  async stepTo(phase: Phase): Promise<void> {
    const skipping = (...gates: readonly string[]): readonly string[] => [
      ...gates.map((gate) => `-skip=${gate}`),
      '-reason=measuring',
      '-yes',
    ];
    await this.#run([
      ...['migrate', 'run', `-to=${phase === 'final' ? 'cutover' : phase}`, '-evidence=1s', '-hold=10s'],
      ...skipping('rollback-rehearsed', ...evidenceGates.map((gate) => `report-${gate}`)),
    ]);
    if (phase !== 'final') return;
    await this.#run(['migrate', 'finish', ...skipping('consul-servers')]);
    await Promise.all([...this.consuls.values()].map((consul) => consul.kill()));
    this.consuls.clear();
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.close();
    await Promise.all([...this.#servers, ...this.#hosts].map((machine) => machine.close()));
    await this.#network?.close();
    this.#authority.remove();
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  }

  #configuration(machine: Machine, gossipKey: string): object {
    const { name, address, dataDir, isServer } = machine;
    const pair = this.#certificates.get(machine);
    const tokens = { agent: this.rootToken, ...(isServer && { master: this.rootToken }) };
    return {
      node_name: name,
      data_dir: dataDir,
      bind_addr: address,
      client_addr: address,
      retry_join: this.#servers.map((server) => server.address),
      retry_interval: '1s',
      disable_update_check: true,
      acl: { enabled: true, default_policy: 'deny', tokens },
      ports: { ...withoutGrpc(), ...(pair && { http: -1, https: apiPort }) },
      ...(isServer && {
        server: true,
        bootstrap_expect: this.#servers.length,
        autopilot: { server_stabilization_time: '1s' },
      }),
      ...(pair && {
        encrypt: gossipKey,
        verify_outgoing: true,
        ca_file: this.#authority.caFile,
        cert_file: pair.certFile,
        key_file: pair.keyFile,
      }),
      ...this.#options.config,
    };
  }

  async #startConsul(machine: Machine, port: number, ...flags: readonly string[]): Promise<void> {
    await machine.start([consulBinary(), 'agent', '-config-dir=.', ...flags], this.#responds(machine, port));
    this.consuls.set(machine, machine.process);
  }

  #url({ address }: Machine, port: number): string {
    return `${this.#variant === 'tls' ? 'https' : 'http'}://${address}:${port}`;
  }

  #responds(machine: Machine, port: number, path = '/v1/status/leader'): () => Promise<boolean> {
    const client = this.client(this.#url(machine, port));
    return () =>
      client.get(path).then(
        ({ status }) => status === 200,
        () => false,
      );
  }

  async #run(args: readonly string[], at = must(this.#servers[0])): Promise<string> {
    const [program, ...first] = gatewayCommand();
    const env = {
      CONSUL_HTTP_ADDR: this.#url(at, apiPort),
      CONSUL_HTTP_TOKEN: this.rootToken,
      CONSUL_CACERT: this.#authority.caFile,
    };
    const { code, stdout, stderr } = await runCommand(program, [...first, ...args], {
      env,
      cwd: at.directory,
    });
    if (code !== 0) throw new Error(`"${args.join(' ')}" exited with ${code}:\n${stdout}${stderr}`);
    return stdout + stderr;
  }
}
