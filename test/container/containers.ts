import { spawn, type ChildProcess } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { argumentsOf, processIds, statusOf, textOf } from '../../migration/swap/processes.ts';
import { must } from '../../src/kernel/assert.ts';
import { projectRoot, runCommand, type CommandResult } from '../support/agent-process.ts';
import { FleetClient } from '../support/fleet-client.ts';
import { gatewayCommand } from '../support/gateway-process.ts';
import { patientFlags } from '../support/patience.ts';
import { consulBinary, withoutGrpc } from '../support/real-consul.ts';
import { loopbackSite, type Site } from '../support/reference/site.ts';
import { until } from '../support/until.ts';

/** Makes the root read-only, but for the volume in `$0`. The entry point becomes process 1, as in a pod of HashiCorp's chart. */
const enter = `mount --bind "$0" "$0" && mount -t tmpfs none /dev/shm && mount -o remount,bind,ro / && exec "$@"`;

/** The built entry point with a real Consul, in namespaces for processes and mounts. It has an address on loopback. */
export class Container {
  readonly address: string;
  readonly api: FleetClient;
  readonly directory: string;
  readonly volume: string;
  log = '';
  readonly #serverFile: string;
  #outer: ChildProcess | undefined;

  constructor(address: string, directory: string, serverFile: string, config: object) {
    [this.address, this.directory, this.#serverFile] = [address, directory, serverFile];
    this.api = new FleetClient(`http://${address}:8500`);
    this.volume = join(directory, 'data');
    for (const name of ['data', 'config']) mkdirSync(join(directory, name), { recursive: true });
    const quick = {
      disable_update_check: true,
      ports: withoutGrpc(),
      performance: { raft_multiplier: 1 },
      retry_interval: '1s',
    };
    this.configure('consul', { bind_addr: address, client_addr: address, ...quick, ...config });
  }

  configure(name: string, config: object): void {
    writeFileSync(join(this.directory, `config/${name}.json`), JSON.stringify(config));
  }

  start(): void {
    this.#run([process.execPath, join(projectRoot(), 'dist/bin/docker-entrypoint.js'), 'agent']);
  }

  startOldImage(): void {
    this.#run([consulBinary(), 'agent', `-data-dir=${this.volume}`, `-config-dir=${this.directory}/config`]);
  }

  #run(command: readonly string[]): void {
    const env = {
      PATH: `${join(projectRoot(), 'scripts/path')}:${process.env['PATH']}`,
      CONSUL_DATA_DIR: this.volume,
      CONSUL_CONFIG_DIR: join(this.directory, 'config'),
      GRAPEVINE_CONSUL: consulBinary(),
      GRAPEVINE_SERVER_FILE: this.#serverFile,
    };
    const namespaces = ['--map-root-user', '--pid', '--fork', '--kill-child', '--mount-proc'];
    this.log = '';
    this.#outer = spawn('unshare', [...namespaces, 'sh', '-c', enter, this.volume, ...command], { env });
    for (const stream of [this.#outer.stdout, this.#outer.stderr])
      stream?.on('data', (text) => (this.log += String(text)));
  }

  get state(): string {
    return textOf(join(this.volume, 'grapevine/swap-state')).trim();
  }

  has(file: string): boolean {
    return existsSync(join(this.volume, file));
  }

  /** The outer id of process 1. */
  get #first(): number | undefined {
    return processIds().find((pid) => statusOf(pid, 'PPid') === this.#outer?.pid);
  }

  /** The children of process 1. A dead one has no words. */
  get children(): readonly { readonly pid: number; readonly words: readonly string[] }[] {
    const first = this.#first;
    return processIds().flatMap((pid) =>
      statusOf(pid, 'PPid') === first ? { pid, words: argumentsOf(pid) } : [],
    );
  }

  get consul(): number | undefined {
    return this.children.find(({ words }) => words[0] === consulBinary())?.pid;
  }

  signal(name: NodeJS.Signals): void {
    process.kill(must(this.#first), name);
  }

  /** Returns the exit code. Without a signal, the container must end by itself. */
  async end(name?: NodeJS.Signals): Promise<number | null> {
    const outer = this.#outer;
    if (outer?.exitCode !== null || outer.signalCode !== null) return outer?.exitCode ?? null;
    const closed = once(outer, 'close');
    if (name !== undefined && this.#first !== undefined) this.signal(name);
    else if (name === 'SIGKILL') outer.kill(name);
    await closed;
    return outer.exitCode;
  }

  /** A failure shows the log. */
  async until(condition: () => boolean | Promise<boolean>): Promise<void> {
    await until(async () => Promise.resolve(condition()).catch(() => false), 120_000).catch(
      (cause: unknown) => {
        throw new Error(`${String(condition)}\n${this.log.slice(-6000)}`, { cause });
      },
    );
  }

  untilValue(key: string, value: string): Promise<void> {
    return this.until(async () => (await this.api.key(key, 'consistent'))?.value === value);
  }

  /** Runs a command of `migrate` at this container. */
  migrate(...words: readonly string[]): Promise<CommandResult> {
    const [program, ...before] = gatewayCommand();
    const flags = ['-yes', `-http-addr=${this.address}:8500`, ...(words[0] === 'run' ? patientFlags : [])];
    return runCommand(program, [...before, 'migrate', ...words, ...flags]);
  }
}

/** A datacenter without ACLs, none of whose containers has started. */
export class Containers {
  readonly servers: Container[] = [];
  readonly #all: Container[] = [];
  readonly #directory = mkdtempSync(join(tmpdir(), 'grapevine-containers-'));
  readonly #site: Site;
  readonly #addresses: readonly string[];

  private constructor(site: Site, addresses: readonly string[]) {
    [this.#site, this.#addresses] = [site, addresses];
    const keys = `server = true, bootstrap = false, bootstrap_expect = ${addresses.length}, encrypt = "${randomBytes(32).toString('base64')}"`;
    writeFileSync(
      this.#serverFile,
      `${keys}\ngrapevine { region = "dc1", regional = true, listen_for_hosts = true }\nmigration { bypass_window = "10s" }\n`,
    );
    const autopilot = { server_stabilization_time: '1s', cleanup_dead_servers: false };
    for (const [at, address] of addresses.entries())
      this.servers.push(
        this.#add(`server-${at}`, address, {
          server: true,
          bootstrap_expect: addresses.length,
          autopilot,
          max_query_time: '5s',
          enable_local_script_checks: true,
        }),
      );
  }

  static async open(servers: number): Promise<Containers> {
    const site = await loopbackSite();
    const spots = await Promise.all(Array.from({ length: servers }, () => site.add('server')));
    return new Containers(
      site,
      spots.map(({ address }) => address),
    );
  }

  get #serverFile(): string {
    return join(this.#directory, 'grapevine-agent.hcl');
  }

  async addHost(name: string): Promise<Container> {
    return this.#add(name, (await this.#site.add(name)).address, { leave_on_terminate: false });
  }

  #add(name: string, address: string, config: object): Container {
    const own = { node_name: name, retry_join: this.#addresses, ...config };
    const container = new Container(address, join(this.#directory, name), this.#serverFile, own);
    this.#all.push(container);
    return container;
  }

  async close(): Promise<void> {
    for (const each of this.#all) {
      await each.end('SIGKILL');
      each.api.close();
    }
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 });
    await this.#site.close();
  }
}
