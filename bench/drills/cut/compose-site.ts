import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { randomBytes, randomUUID } from 'node:crypto';
import { mkdirSync, openSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { stringify } from 'yaml';
import { must } from '../../../src/kernel/assert.ts';
import { projectRoot, runCommand, type CommandResult } from '../../../test/support/agent-process.ts';
import { FleetClient } from '../../../test/support/fleet-client.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import type { Member } from '../clients/observations.ts';

const serverNames = ['consul-1', 'consul-2', 'consul-3'];
/** The judge knows a host by its address, so that one is fixed. */
const hostAddress = '10.87.0.200';
const portOf = (at: number): number => 18_601 + at;

/** A Compose project with three servers and a client agent, TLS and ACLs, in the engine of DOCKER_HOST. */
export class ComposeSite {
  readonly directory: string;
  readonly tokens = { root: randomUUID(), app: randomUUID() };
  readonly consulImage = must(
    /image: (\S*consul:\S+)/.exec(readFileSync(join(projectRoot(), 'docker-compose.yml'), 'utf8'))?.[1],
  );
  servers: readonly Member[] = [];
  hosts: readonly Member[] = [];
  readonly #agentToken = randomUUID();
  readonly #followers: ChildProcess[] = [];
  #fillers: string[] = [];

  constructor(directory: string) {
    this.directory = directory;
  }

  /** Runs a line in the operator's shell. */
  attempt(line: string): Promise<CommandResult> {
    const env = {
      PATH: `${join(projectRoot(), 'scripts/path')}:${process.env['PATH']}`,
      COMPOSE_PROJECT_NAME: `grapevine-day-${process.pid}`,
      CONSUL_HTTP_ADDR: `https://localhost:${portOf(0)}`,
      CONSUL_CACERT: join(this.directory, 'tls/consul-agent-ca.pem'),
      CONSUL_HTTP_TOKEN: this.tokens.root,
    };
    return runCommand('sh', ['-ec', line], { cwd: this.directory, env });
  }

  async run(line: string): Promise<string> {
    const { code, stdout, stderr } = await this.attempt(line);
    assert.equal(code, 0, `"${line}" has printed:\n${stdout.slice(-4000)}${stderr.slice(-2000)}`);
    return stdout;
  }

  async start(): Promise<void> {
    for (const name of ['tls', 'logs']) mkdirSync(join(this.directory, name), { recursive: true });
    await this.run(
      `cd tls; grapevine tls ca create; grapevine tls cert create -server; grapevine tls cert create -client; chmod 755 .; chmod 644 *`,
    );
    writeFileSync(join(this.directory, 'compose.yaml'), stringify(this.#project()));
    this.#followLogs();
    await this.run('docker compose --profile fill up --detach filler');
    const fillers = await this.run(
      `docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}} {{.Id}}' $(docker compose --profile fill ps --quiet) | sort -V`,
    );
    this.#fillers = fillers.match(/\w{64}/g) ?? [];
    await this.run('docker compose up --detach');
    this.servers = serverNames.map((name, at) => this.#member(name, `localhost:${portOf(at)}`, true));
    this.hosts = [this.#member('web', `${hostAddress}:8501`, false)];
    await this.#createTokens();
  }

  /** Docker gives a container the lowest free address. So the next three containers get addresses that no server has had. */
  async freeAddresses(): Promise<void> {
    await this.run(`docker rm --force ${this.#fillers.splice(-3).join(' ')}`);
  }

  async addresses(): Promise<readonly string[]> {
    const ids = `$(docker compose ps --quiet ${serverNames.join(' ')})`;
    return (
      await this.run(
        `docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' ${ids}`,
      )
    )
      .trim()
      .split('\n');
  }

  /** Of all containers so far. */
  get logs(): string {
    const directory = join(this.directory, 'logs');
    return readdirSync(directory)
      .map((name) => readFileSync(join(directory, name), 'utf8'))
      .join('\n');
  }

  async close(): Promise<void> {
    await this.attempt('docker compose --profile fill down --volumes --timeout 0');
    for (const each of this.#followers) each.kill();
  }

  #followLogs(): void {
    const format = '{{.ID}} {{index .Actor.Attributes "com.docker.compose.service"}} {{.Time}}';
    const project = `label=com.docker.compose.project=grapevine-day-${process.pid}`;
    const events = spawn('docker', [
      'events',
      '--filter=event=start',
      `--filter=${project}`,
      `--format=${format.replace('.ID', '.Actor.ID')}`,
    ]);
    this.#followers.push(events);
    createInterface(events.stdout).on('line', (line) => {
      const [id = '', service, since] = line.split(' ');
      if (service === 'filler') return;
      const file = openSync(join(this.directory, `logs/${service}.log`), 'a');
      this.#followers.push(
        spawn('docker', ['logs', '--follow', `--since=${Number(since) - 2}`, id], {
          stdio: ['ignore', file, file],
        }),
      );
    });
  }

  #member(name: string, endpoint: string, isServer: boolean): Member {
    const url = `https://${endpoint}`;
    const ca = readFileSync(join(this.directory, 'tls/consul-agent-ca.pem'), 'utf8');
    const client = (token?: string): FleetClient =>
      new FleetClient(url, { ca, servername: 'localhost', ...(token && { token }) });
    const address = isServer ? '127.0.0.1' : hostAddress;
    return {
      name,
      region: 'eu',
      datacenter: 'dc1',
      isServer,
      address,
      url,
      api: client(this.tokens.root),
      client,
    };
  }

  async #createTokens(): Promise<void> {
    const { api } = must(this.servers[0]);
    await eventually(async () => (await api.get('/v1/acl/token/self')).status === 200);
    const agent = 'node_prefix "" { policy = "write" } service_prefix "" { policy = "read" }';
    const app = readFileSync(join(projectRoot(), 'deploy/fleet/policies/app.hcl'), 'utf8');
    for (const [Name, Rules, SecretID] of [
      ['agent', agent, this.#agentToken],
      ['app', app, this.tokens.app],
    ]) {
      await api.json('/v1/acl/policy', { Name, Rules });
      await api.json('/v1/acl/token', { SecretID, Policies: [{ Name }] });
    }
    await eventually(async () => (await api.get('/v1/health/node/web')).text.includes('passing'));
  }

  #project(): object {
    const encrypt = randomBytes(32).toString('base64');
    const agent = (role: 'server' | 'client', tokens: object, keys: object): string =>
      JSON.stringify({
        encrypt,
        client_addr: '0.0.0.0',
        retry_join: serverNames,
        retry_interval: '1s',
        ports: { http: -1, https: 8501 },
        ca_file: '/tls/consul-agent-ca.pem',
        cert_file: `/tls/dc1-${role}-consul-0.pem`,
        key_file: `/tls/dc1-${role}-consul-0-key.pem`,
        verify_incoming_rpc: true,
        verify_outgoing: true,
        verify_server_hostname: true,
        acl: {
          enabled: true,
          default_policy: 'deny',
          tokens: { agent: this.#agentToken, default: this.#agentToken, ...tokens },
        },
        // Consul waits longer for a restarted client agent, so that the machine's speed does not decide whether it keeps its locks.
        gossip_lan: { suspicion_mult: 30 },
        ...keys,
      });
    const common = { image: this.consulImage, read_only: true, networks: ['default'] };
    // The servers leave as those of HashiCorp's chart do. Otherwise Consul refuses their new addresses for a minute.
    const ofServer = {
      leave_on_terminate: true,
      max_query_time: '20s',
      autopilot: { server_stabilization_time: '2s' },
      performance: { raft_multiplier: 2, leave_drain_time: '1s' },
    };
    writeFileSync(
      join(this.directory, 'tls/server.json'),
      agent('server', { master: this.tokens.root }, ofServer),
      { mode: 0o644 },
    );
    const servers = serverNames.map((name, at) => [
      name,
      {
        ...common,
        command: `agent -server -bootstrap-expect=3 -node=${name} -config-file=/tls/server.json`,
        ports: [`127.0.0.1:${portOf(at)}:8501`],
        // The last server has only the anonymous volume of the image.
        volumes: ['./tls:/tls:ro', ...(at < 2 ? [`${name}:/consul/data`] : [])],
      },
    ]);
    const web = {
      image: this.consulImage,
      command: 'agent -node=web',
      environment: { CONSUL_LOCAL_CONFIG: agent('client', {}, { leave_on_terminate: false }) },
      volumes: ['./tls:/tls:ro'],
      networks: { default: { ipv4_address: hostAddress } },
    };
    const filler = {
      image: this.consulImage,
      entrypoint: ['sleep', 'infinity'],
      profiles: ['fill'],
      deploy: { replicas: 6 },
    };
    return {
      services: { ...Object.fromEntries(servers), web, filler },
      volumes: { 'consul-1': null, 'consul-2': null },
      networks: { default: { ipam: { config: [{ subnet: '10.87.0.0/24' }] } } },
    };
  }
}
