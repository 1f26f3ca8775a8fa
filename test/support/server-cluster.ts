import { rm } from 'node:fs/promises';
import { must } from '../../src/kernel/assert.ts';
import { type AgentPorts, type AgentProcess, type AgentProgram, startAgent } from './agent-process.ts';
import { FleetClient } from './fleet-client.ts';
import type { FleetLinks } from './fleet-links.ts';
import { gatewayCommand } from './gateway-process.ts';
import { until } from './until.ts';

export interface ClusterPlan {
  /** The command line of `grapevine` or `consul`. Default: this checkout's. */
  readonly program?: readonly string[];
  /** Default: `serverNames`. */
  readonly names?: readonly string[];
  /** Further configuration of all agents. */
  readonly config?: object;
  /** When an agent counts as started. Default: once it takes a consistent read. */
  readonly isServing?: AgentProgram['isServing'];
  /** Gossip goes over these links, which know the agents by their names. */
  readonly links?: FleetLinks;
}

export const serverNames = ['s1', 's2', 's3'] as const;

const startMsMax = 90_000;

/** An agent of a `ServerCluster`, whose process may come and go. */
export class ClusterAgent extends FleetClient {
  readonly agent: AgentProcess;
  readonly #launch: { program: readonly string[] };

  constructor(agent: AgentProcess, launch: { program: readonly string[] }) {
    super(agent.url);
    this.agent = agent;
    this.#launch = launch;
  }

  get name(): string {
    return this.agent.nodeName;
  }

  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    process.kill(this.agent.pid, signal);
  }

  /** Stops it as a service manager does. */
  async terminate(): Promise<void> {
    process.kill(this.agent.pid, 'SIGTERM');
    await this.agent.exited();
  }

  /** Kills it, and removes its data directory. */
  async loseDisk(): Promise<void> {
    await this.agent.kill();
    await rm(this.agent.dataDir, { recursive: true, force: true });
  }

  /** Starts it again, with another program if one is given, and waits until it serves. */
  restart(program = this.#launch.program): Promise<void> {
    this.#launch.program = program;
    return this.agent.restart();
  }
}

/**
 * Three servers with Consul's usual configuration: `bootstrap_expect = 3`, `retry_join`, and default timing. The same
 * configuration runs gateways and a real Consul.
 */
export class ServerCluster {
  readonly servers: ClusterAgent[] = [];
  readonly #others: ClusterAgent[] = [];
  readonly #plan: ClusterPlan;
  /** The gossip addresses of the servers, by name. */
  readonly #addresses = new Map<string, string>();
  /** The agents do not keep this process alive, and a script may wait for nothing but one of them. */
  readonly #keepAlive = setInterval(() => undefined, 60_000);

  private constructor(plan: ClusterPlan) {
    this.#plan = plan;
  }

  /** Resolves once all servers have started. */
  static async start(plan: ClusterPlan = {}): Promise<ServerCluster> {
    const cluster = new ServerCluster(plan);
    const started = await Promise.allSettled(
      (plan.names ?? serverNames).map((name) => cluster.#start(name, true)),
    );
    cluster.servers.push(...started.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : [])));
    const failed = started.find((each) => each.status === 'rejected');
    if (failed === undefined) return cluster;
    await cluster.close();
    throw failed.reason;
  }

  /** Starts an agent that is no server. */
  async addClientAgent(name: string): Promise<ClusterAgent> {
    const agent = await this.#start(name, false);
    this.#others.push(agent);
    return agent;
  }

  /** The server that `/v1/status/leader` names, as soon as one of these servers names one of them. */
  async leader(among: readonly ClusterAgent[] = this.servers): Promise<ClusterAgent> {
    let found: ClusterAgent | undefined;
    await until(async () => {
      const asked = among.map((server) => server.get('/v1/status/leader', AbortSignal.timeout(5000)));
      const { text } = await Promise.any(asked);
      found = among.find(({ agent }) => text.endsWith(`:${agent.ports.server}"`));
      return found !== undefined;
    });
    return must(found);
  }

  /** Waits until every server says that a minority of them may fail. */
  async untilTolerant(): Promise<void> {
    const minority = Math.floor((this.servers.length - 1) / 2);
    for (const server of this.servers) {
      await until(async () => {
        const { status, text } = await server.get('/v1/operator/autopilot/health');
        return (
          status === 200 && (JSON.parse(text) as { FailureTolerance: number }).FailureTolerance === minority
        );
      }, startMsMax);
    }
  }

  /** The end of what each agent printed, for a failure's report. */
  output(): string {
    const tail = ({ name, agent }: ClusterAgent): string =>
      `--- ${name}:\n${agent.output().split('\n').slice(-30).join('\n')}`;
    return [...this.servers, ...this.#others].map(tail).join('\n');
  }

  async close(): Promise<void> {
    await Promise.all(
      [...this.servers, ...this.#others].map(async (each) => {
        each.close();
        await each.agent.kill();
        await each.agent.stop();
      }),
    );
    clearInterval(this.#keepAlive);
  }

  async #start(name: string, isServer: boolean): Promise<ClusterAgent> {
    const { program = gatewayCommand(), config, links, isServing = takesConsistentReads } = this.#plan;
    const launch = { program };
    const network = (ports: AgentPorts): object => {
      const [address, port] = [
        links?.advertiseAddress(name) ?? '127.0.0.1',
        links?.serfLanPort ?? ports.serfLan,
      ];
      if (isServer) this.#addresses.set(name, `${address}:${port}`);
      return {
        bind_addr: links?.bindAddress(name) ?? address,
        advertise_addr: address,
        ports: { http: ports.http, server: ports.server, serf_lan: port, serf_wan: -1, dns: -1, grpc: -1 },
      };
    };
    const agent = await startAgent(
      {
        command: 'env',
        namePrefix: 'cluster',
        startMsMax,
        isServing,
        args: (configFile) => [
          ...launch.program,
          'agent',
          `-config-file=${configFile}`,
          // At its first start a server knows those before it.
          ...[...this.#addresses].flatMap(([other, at]) => (other === name ? [] : [`-retry-join=${at}`])),
        ],
        config: ({ ports, dataDir }) => ({
          ...(isServer && { server: true, bootstrap_expect: (this.#plan.names ?? serverNames).length }),
          ...network(ports),
          data_dir: dataDir,
          retry_interval: '1s',
          disable_update_check: true,
        }),
      },
      { config: { node_name: name, ...config } },
    );
    return new ClusterAgent(agent, launch);
  }
}

async function takesConsistentReads(url: string, signal: AbortSignal): Promise<boolean> {
  const response = await fetch(`${url}/v1/kv/none?consistent`, { signal });
  await response.arrayBuffer();
  return response.status === 404;
}
