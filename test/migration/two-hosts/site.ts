import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import type { AgentProcess } from '../../support/agent-process.ts';
import { startConsulHost, type ConsulHost } from '../../support/consul-host.ts';
import { startGateway } from '../../support/gateway-process.ts';
import { patientConsulConfig } from '../../support/patience.ts';
import { killPlaceholders } from '../../support/placeholder.ts';
import { startRealConsul } from '../../support/real-consul.ts';
import { until } from '../../support/until.ts';
import { scriptWatch } from './script-watch.ts';
import { mostGates } from '../../support/skips.ts';

export const tokens = {
  root: '00000000-0000-4000-8000-00000000000a',
  /** It may not read the key `secret`. */
  narrow: '00000000-0000-4000-8000-00000000000b',
};

const watches = {
  key: { key: 'app/release' },
  keyprefix: { prefix: 'app/' },
  event: { name: 'deploy' },
  service: { service: 'web' },
  checks: { service: 'web' },
  services: {},
};

/** The watches of Consul's agent start before it has joined. With another down policy, that of events would see none for minutes. */
export const acl = { enabled: true, default_policy: 'allow', down_policy: 'allow', token_ttl: '1s' };

/** Returns the status, and the body as JSON if it is that. Each request has its own connection, because agents come and go. */
export async function send(method: string, url: string, body?: unknown): Promise<readonly [number, unknown]> {
  const response = await fetch(url, {
    method,
    headers: { connection: 'close' },
    ...(body !== undefined && { body: JSON.stringify(body) }),
  });
  const text = await response.text();
  return [response.status, response.ok && text !== '' ? JSON.parse(text) : text];
}

export async function put(url: string, body?: unknown): Promise<unknown> {
  const [status, result] = await send('PUT', url, body);
  if (status !== 200) throw new Error(`PUT ${url}: ${status} ${String(result)}`);
  return result;
}

/** A Consul server, and the host `web-1` with an application that has a health endpoint and handles watches. */
export class Site {
  /** What the handler of each type of watch was given. */
  readonly runs = new Map(Object.keys(watches).map((type) => [type, [] as unknown[]]));
  /** For the files of its scripts. */
  readonly directory = mkdtempSync(join(tmpdir(), 'grapevine-host-'));
  isMigrated = false;
  server!: AgentProcess;
  host!: ConsulHost;
  gateway: AgentProcess | undefined;
  #light: AgentProcess | undefined;
  #health: number | 'starting' = 200;
  readonly #probes: ServerResponse[] = [];
  readonly #application = createServer((request, response) => {
    const runs = this.runs.get(request.url?.slice(1) ?? '');
    if (runs !== undefined)
      void json(request)
        .then(
          (data) => runs.push(data),
          () => undefined,
        )
        .finally(() => response.end());
    else if (this.#health === 'starting') this.#probes.push(response);
    else response.writeHead(this.#health).end();
  });

  /** Returns what the machine's configuration says about it. */
  protected async startApplication(): Promise<object> {
    await once(this.#application.listen(0, '127.0.0.1'), 'listening');
    const application = `http://127.0.0.1:${(this.#application.address() as AddressInfo).port}`;
    return {
      node_name: 'web-1',
      node_id: '00000000-0000-4000-8000-000000000001',
      // Otherwise each agent publishes a new output at a random time within minutes.
      check_update_interval: '0s',
      enable_script_checks: true,
      service: {
        name: 'web',
        port: 80,
        tags: ['blue'],
        check: { http: `${application}/health`, interval: '1s', timeout: '1h' },
      },
      watches: [
        ...Object.entries(watches).map(([type, what]) => ({
          type,
          ...what,
          handler_type: 'http',
          http_handler_config: { path: `${application}/${type}` },
        })),
        scriptWatch(this.directory),
      ],
    };
  }

  async start(isMigrated: boolean): Promise<void> {
    this.isMigrated = isMigrated;
    const files = await this.startApplication();
    this.server = await startRealConsul({
      config: {
        ...patientConsulConfig,
        primary_datacenter: 'dc1',
        acl: { ...acl, tokens: { master: tokens.root } },
      },
    });
    const { url } = this.server;
    const policy = { Name: 'narrow', Rules: 'key "secret" { policy = "deny" }' };
    await until(
      async () => (await send('PUT', `${url}/v1/acl/policy?token=${tokens.root}`, policy))[0] === 200,
    );
    await put(`${url}/v1/acl/token?token=${tokens.root}`, {
      SecretID: tokens.narrow,
      Policies: [{ Name: 'narrow' }],
    });
    for (const key of ['secret', 'app/release']) await put(`${url}/v1/kv/${key}`, 0);
    const migration = { limits: { hold: '10s' }, source: [url], token: tokens.root };
    if (isMigrated) this.gateway = await startGateway({ config: { acl, migration } });
    this.host = await startConsulHost(this.server, this.balancer, {
      ...patientConsulConfig,
      acl: { ...acl, enable_token_persistence: true },
      skip_leave_on_interrupt: true,
      rejoin_after_leave: true,
      ...files,
    });
    await this.untilWatching();
  }

  /** The host's agent. */
  get url(): string {
    return this.host.consul.url;
  }

  /** Where clients without an agent ask. */
  get balancer(): string {
    return (this.gateway ?? this.server).url;
  }

  /** Where Consul's server is asked directly. */
  get consulUrl(): string {
    return this.server.url;
  }

  get dnsAddress(): string {
    return `127.0.0.1:${this.host.consul.ports.dns}`;
  }

  get agent(): AgentProcess {
    return this.#light ?? this.host.consul;
  }

  /** While the application is `starting`, probes get no response. */
  setHealth(health: number | 'starting'): void {
    this.#health = health;
    if (health !== 'starting') for (const probe of this.#probes.splice(0)) probe.writeHead(health).end();
  }

  configure(keys: object): void {
    const file = join(this.host.consul.dataDir, '../agent.json');
    writeFileSync(file, JSON.stringify({ ...(JSON.parse(readFileSync(file, 'utf8')) as object), ...keys }));
  }

  async swap(): Promise<void> {
    this.#light = await this.host.swap('-keep-node');
  }

  /** Resolves when each watch has had its first run. Consul's agent needs a second attempt for that, five seconds later. */
  async startAgent(): Promise<void> {
    const before = [...this.runs.values()].map(({ length }) => length);
    await this.agent.restart();
    await this.untilWatching(before);
  }

  protected untilWatching(before: readonly number[] = []): Promise<void> {
    return until(() => [...this.runs.values()].every(({ length }, at) => length > (before[at] ?? 0)));
  }

  async stopAgent(signal: NodeJS.Signals): Promise<void> {
    process.kill(this.agent.pid, signal);
    await this.agent.exited();
  }

  /** Waits for the gates that cannot be skipped, such as the initial copy. */
  async step(phase: string, kinds: readonly string[] = ['kv', 'catalog']): Promise<void> {
    for (const kind of kinds) {
      const step = {
        kind,
        prefix: '',
        phase,
        skip: [...mostGates, 'acl-verdicts'],
        reason: 'a test has no evidence',
      };
      let report = { result: '' };
      await until(async () => {
        report = (await put(
          `${this.balancer}/v1/grapevine/migration/step?token=${tokens.root}`,
          step,
        )) as typeof report;
        return ['done', 'waiting'].includes(report.result);
      }).catch((cause: unknown) => Promise.reject(new Error(JSON.stringify(report), { cause })));
    }
  }

  /** As a loss of power. */
  async killHost(): Promise<void> {
    await this.agent.kill();
    killPlaceholders(this.host.consul.dataDir);
  }

  async stop(): Promise<void> {
    if (this.host !== undefined) await this.killHost().then(() => this.host.stop());
    for (const each of [this.gateway, this.server]) await each?.kill().then(() => each.stop());
    this.#application.close().closeAllConnections();
    rmSync(this.directory, { recursive: true, force: true });
  }
}
