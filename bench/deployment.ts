import { randomBytes } from 'node:crypto';
import { startAgent, type AgentProcess } from '../test/support/agent-process.ts';
import type { CertificatePair } from '../test/support/certificates.ts';
import { gatewayCommand } from '../test/support/gateway-process.ts';
import { consulBinary, withoutGrpc } from '../test/support/real-consul.ts';
import { until } from '../test/support/until.ts';
import { fillForBench } from './fill.ts';
import type { Side } from './side-by-side.ts';

const management = '11111111-aaaa-bbbb-cccc-222222222222';
/** The token of the load: it may write keys and read the catalog. */
export const appToken = '22222222-aaaa-bbbb-cccc-222222222222';
const appRules =
  'key_prefix "" { policy = "write" } node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }';

export interface Setting extends CertificatePair {
  readonly statsdPort: number;
}

/** Where clients ask: at the leading server, at another one, or at the agent of an application's host. */
export type Place = 'leader' | 'standby' | 'agent';

/** Three servers and one agent, of gateways or of Consul, with TLS, encrypted gossip, ACLs that deny by default, and statsd. */
export class Deployment {
  readonly #side: Side;
  readonly #setting: Setting;
  readonly #encrypt = randomBytes(32).toString('base64');
  readonly #servers: AgentProcess[] = [];
  #agent: AgentProcess | undefined;

  constructor(side: Side, setting: Setting) {
    this.#side = side;
    this.#setting = setting;
  }

  async start(): Promise<void> {
    for (let n = 0; n < 3; n++)
      this.#servers.push(await this.#start({ ...this.#inPool(), server: true, bootstrap_expect: 3 }));
    for (const server of this.#servers)
      await until(() => succeeds(server, 'PUT', 'kv/bench/started', management));
    const leader = await this.at('leader');
    const policy = { Name: 'app', Rules: appRules };
    await succeeds(leader, 'PUT', 'acl/policy', management, policy);
    await succeeds(leader, 'PUT', 'acl/token', management, {
      SecretID: appToken,
      Policies: [{ Name: 'app' }],
    });
    await fillForBench(leader.url, { 'X-Consul-Token': management });
    const light = { grapevine: { gateways: this.#servers.map(({ url }) => url) } };
    this.#agent = await this.#start(this.#side === 'gateway' ? light : this.#inPool());
    for (const each of [...this.#servers, this.#agent])
      await until(() => succeeds(each, 'GET', 'kv/bench/single', appToken));
  }

  /** The leader may change under load, so it is looked up each time. */
  async at(place: Place): Promise<AgentProcess> {
    const leader = await (await fetch(`${this.#servers[0]?.url}/v1/status/leader`)).text();
    const leads = ({ ports }: AgentProcess): boolean => leader.endsWith(`:${ports.server}"`);
    const found =
      place === 'agent'
        ? this.#agent
        : this.#servers.find((server) => leads(server) === (place === 'leader'));
    if (found === undefined)
      throw new Error(`no ${place} among the ${this.#side} processes; the leader is ${leader}`);
    return found;
  }

  async stop(): Promise<void> {
    const all = [...this.#servers, ...(this.#agent === undefined ? [] : [this.#agent])];
    await Promise.all(all.map((each) => each.kill().then(() => each.stop())));
  }

  #inPool(): object {
    return {
      encrypt: this.#encrypt,
      retry_join: this.#servers.map(({ ports }) => `127.0.0.1:${ports.serfLan}`),
    };
  }

  #start(config: object): Promise<AgentProcess> {
    const [command, ...before] = this.#side === 'gateway' ? gatewayCommand() : [consulBinary()];
    const { certFile, keyFile, statsdPort } = this.#setting;
    return startAgent(
      {
        command,
        namePrefix: this.#side,
        startMsMax: 60_000,
        args: (file) => [...before, 'agent', `-config-file=${file}`],
        // A server knows no leader before the third one has started.
        isServing: (url, signal) => fetch(url, { signal }).then(Boolean),
        config: ({ ports, dataDir, nodeName }) => ({
          node_name: nodeName,
          data_dir: dataDir,
          bind_addr: '127.0.0.1',
          client_addr: '127.0.0.1',
          log_level: 'warn',
          disable_update_check: true,
          cert_file: certFile,
          key_file: keyFile,
          telemetry: { statsd_address: `127.0.0.1:${statsdPort}` },
          limits: { http_max_conns_per_client: 5000 },
          // DNS uses the default token.
          acl: {
            enabled: true,
            default_policy: 'deny',
            tokens: { master: management, agent: management, default: management },
          },
          ports: {
            http: ports.http,
            https: ports.grpc,
            dns: ports.dns,
            server: ports.server,
            serf_lan: ports.serfLan,
            serf_wan: -1,
            ...withoutGrpc(),
          },
        }),
      },
      { config },
    );
  }
}

export function httpsUrl({ ports }: AgentProcess): string {
  return `https://127.0.0.1:${ports.grpc}`;
}

async function succeeds(
  { url }: AgentProcess,
  method: string,
  path: string,
  token: string,
  body?: object,
): Promise<boolean> {
  const headers = { 'X-Consul-Token': token };
  const response = await fetch(`${url}/v1/${path}`, {
    method,
    headers,
    ...(body && { body: JSON.stringify(body) }),
  });
  await response.text();
  return response.ok;
}
