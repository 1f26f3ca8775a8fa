import { nameProcess } from '../../src/io/host/process-name.ts';
import { existsSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { consulKeys, type ConsulKeys } from '../../compat/light/key-proofs.ts';
import { agentTokenNames } from '../../compat/acl/agent-tokens.ts';
import { followsConsul, type SwapState } from '../../migration/ports/swapped-server.ts';
import { AgentFileFollower } from '../../migration/swap/agent-file-follower.ts';
import { findConsulProcess } from '../../migration/swap/consul-process.ts';
import { signal, textOf } from '../../migration/swap/processes.ts';
import type { Results } from '../../migration/swap/host.ts';
import { isListening } from '../../migration/swap/running-agent.ts';
import { openStoreProblem } from '../../migration/swap/server/access-findings.ts';
import { ClientPorts, idleMs } from '../../migration/swap/server/client-ports.ts';
import { apiOf, persistedTokens } from '../../migration/swap/server/inspect-server.ts';
import { socketOf, urlOf, type ServerFiles } from '../../migration/swap/server/server-files.ts';
import { SwapRecord } from '../../migration/swap/server/swap-record.ts';
import { announceGateway } from '../../migration/swap/server/wan-findings.ts';
import { systemClock } from '../../src/io/host/clock.ts';
import { must } from '../../src/kernel/assert.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { EmptyServer, type Admission } from './empty-server.ts';
import { Task } from '../../src/kernel/task.ts';
import type { ServerHooks, ServerParts } from '../gateway/server-hooks.ts';
import { isSupervised } from '../../migration/swap/container.ts';
import { autopilotLagMs } from './move-ports.ts';
import { restartProblem } from './readiness.ts';

const followMs = 1000;

export interface ServerGatewayOptions {
  /** Those of Consul's checks, at the first start. */
  readonly results: Results;
  /** Consul is off on this machine, or was silent at the gateway's first start. */
  readonly isWithoutConsul: boolean;
  readonly log: Log;
  /** Such a gateway must stop. */
  readonly onEnd: (end: Extract<Admission, { why: string }>) => void;
}

/** What a gateway does on the machine of a Consul server: it shares the ports with Consul, and follows Consul's agent. */
export class ServerGateway implements ServerHooks {
  readonly machine: ServerHooks['machine'];
  readonly #files: ServerFiles;
  readonly #record: SwapRecord;
  readonly #ports: ClientPorts;
  readonly #tasks: readonly Task[];
  readonly #results: Results;
  readonly #log: Log;
  #started: (ServerParts & { readonly follower: AgentFileFollower }) | undefined;
  #isConsulOff = false;
  /** See readiness.ts. */
  isReady = !isSupervised();
  #unreadyMs = performance.now();
  readonly #empty: EmptyServer | undefined;
  readonly #onEnd: (end: Extract<Admission, { why: string }>) => void;

  constructor(files: ServerFiles, { results, isWithoutConsul, log, onEnd }: ServerGatewayOptions) {
    this.#files = files;
    this.#results = results;
    this.#onEnd = onEnd;
    this.#log = log;
    const container = process.env['KUBERNETES_SERVICE_HOST'] ? 'kubernetes' : 'other';
    this.machine = {
      hostname: hostname(),
      address: files.gateway.advertiseAddr,
      ...(isSupervised() && { container }),
    };
    this.#record = new SwapRecord(files.gateway);
    this.#empty = isWithoutConsul ? new EmptyServer(files, this.#record, log) : undefined;
    this.#ports = new ClientPorts({
      record: this.#record,
      isListening: (consulPorts) => isListening(files[consulPorts]),
      open: () => must(this.#started).openPorts(),
      close: () =>
        must(this.#started)
          .closePorts()
          .then(() => this.#openSocket()),
      onMoved: () => void must(this.#started).reload(),
      monoMs: systemClock.monoMs,
      log,
    });
    this.#tasks = [
      this.#task(() => this.#awaitAdmission(), 'the gateway cannot tell whether it may serve clients'),
      this.#task(() => this.#ports.look(), 'the client ports cannot be moved'),
      this.#task(() => this.#becomeReady(), 'this server is not ready yet'),
      this.#task(() => this.#announce(), 'other datacenters cannot tell that this gateway has started'),
      this.#task(() => this.#follow(), "the gateway does not run all services and checks of Consul's agent"),
      this.#task(
        async () => this.#keepPidFile(),
        'pid_file cannot be written, so a reload by its process id fails',
      ),
    ];
  }

  get state(): SwapState {
    return this.#record.read() ?? 'joined';
  }

  get consulAddress(): string {
    // Only the gateway's user could listen at that path.
    if (this.#isConsulOff) return `unix://${socketOf(this.#files)}.consul-is-off`;
    return urlOf(this.#files[this.#ports.consulIs]);
  }

  get consulsInitialToken(): string {
    return this.#files.consul.fleetAcl.initialManagementToken;
  }

  consulKeys(): ConsulKeys {
    return consulKeys(this.#files.consul);
  }

  /** Files that release 0.7 has written may be like that. Clients depend on the gateway, so it keeps running. */
  get accessProblem(): string | undefined {
    return openStoreProblem(this.#files, followsConsul(this.state));
  }

  async start(parts: ServerParts): Promise<void> {
    if (this.state === 'consul-off') nameProcess('consul');
    if (this.accessProblem !== undefined) this.#log.warn({}, this.accessProblem);
    const ownFile = this.#files.gateway.loadOptions.paths.find((path) =>
      path.endsWith('grapevine-agent.hcl'),
    );
    // In a container the file is mounted, and has only one user.
    if (ownFile !== undefined && !isSupervised() && (statSync(ownFile).mode & 0o004) !== 0)
      this.#log.warn(
        { file: ownFile },
        "every user can read this file, which has the gossip key: give it the group of Consul's user, and mode 640",
      );
    const { dataDir } = this.#files.consul;
    const follower = new AgentFileFollower(() => ({ ...parts.config(), dataDir }), parts.local);
    this.#started = { ...parts, follower };
    if (this.#empty === undefined) this.#record.isWaiting = false;
    if (this.#record.read() === undefined && this.#empty === undefined) {
      await follower.begin(this.#results);
      this.#record.write('joined');
    }
    await this.#openSocket();
    await this.#ports.look();
    for (const task of this.#tasks) task.start();
    if (this.#record.read() === 'joined' && !isSupervised())
      this.#log.info(
        {},
        'Consul has the client ports. When all servers have joined, run "grapevine swap -take-ports" on one at a time',
      );
  }

  async stop(): Promise<void> {
    await Promise.all(this.#tasks.map((task) => task.stop()));
    this.#empty?.stop();
    const { pidFile } = this.#files.consul;
    if (pidFile !== undefined && textOf(pidFile) === String(process.pid)) rmSync(pidFile, { force: true });
  }

  /** Behind the gateway, Consul still runs this machine's services and checks from the same files. */
  reloadConsul(): void {
    if (this.#ports.consulIs === 'front' || this.state === 'consul-off') return;
    const found = findConsulProcess(this.#files.consul);
    if (found.ok) signal(found.value.pid, 'SIGHUP');
  }

  /** `pid_file` names the process that has the client ports. Consul writes it itself when it starts with them. */
  #keepPidFile(): number {
    const { pidFile } = this.#files.consul;
    if (pidFile === undefined) return Infinity;
    const isOwn = this.#ports.consulIs === 'behind' && this.state !== 'to-consul';
    if (isOwn && textOf(pidFile) !== String(process.pid)) writeFileSync(pidFile, String(process.pid));
    return idleMs;
  }

  registered(): ReturnType<ServerHooks['registered']> {
    const { local } = must(this.#started);
    return { services: [...local.services().keys()], checks: [...local.checks().keys()] };
  }

  changing<T>(change: () => Promise<T>): Promise<T> {
    return must(this.#started).follower.without(change);
  }

  advance(state: 'final' | 'consul-off'): void {
    this.#isConsulOff = state === 'consul-off';
    if (this.#isConsulOff) nameProcess('consul');
    this.#record.write(state);
    this.#log.info(
      {},
      this.#isConsulOff ? 'Consul is off on this machine' : "the gateway no longer follows Consul's agent",
    );
    // Also when Consul is off: the last runs of its own watches had outdated data.
    this.#started?.takeOverWatches();
  }

  recordOwnership(isSo: boolean): void {
    this.#record.ownsData = isSo;
  }

  recordUnneeded(isSo: boolean): void {
    this.#record.isConsulUnneeded = isSo;
  }

  async #becomeReady(): Promise<number> {
    if (!isSupervised()) return Infinity;
    if (!this.isReady) {
      const { fleet } = must(this.#started);
      const problem = await restartProblem(this.#files, fleet.port, this.state, this.#ports.consulIs);
      if (problem !== undefined) {
        this.#unreadyMs = performance.now();
        throw new Error(problem);
      }
      this.isReady = performance.now() - this.#unreadyMs > autopilotLagMs;
      if (this.isReady) this.#log.info({}, 'this server is ready, and another one may restart');
    }
    // The script of `migrate init` deletes that record, and waits until it is back.
    this.#record.isReady = this.isReady;
    return followMs;
  }

  /** Repeats until Consul has the key. */
  async #announce(): Promise<number> {
    if (this.#files.gateway.join.retryJoinWan.length > 0 && this.state === 'joined')
      await announceGateway(apiOf(this.#files, this.#ports.consulIs), this.#files.consul);
    return Infinity;
  }

  async #openSocket(): Promise<void> {
    await must(this.#started).listenAt(socketOf(this.#files));
  }

  async #awaitAdmission(): Promise<number> {
    const next = await this.#empty?.look(must(this.#started));
    if (next?.kind === 'wait') return idleMs;
    if (next !== undefined && 'why' in next) this.#onEnd(next);
    else if (next !== undefined && this.#record.read() === undefined) this.advance('consul-off');
    return Infinity;
  }

  async #follow(): Promise<number> {
    if (!followsConsul(this.state) || this.#empty !== undefined) return Infinity;
    const { follower, tokens } = must(this.#started);
    const raft = join(this.#files.consul.dataDir ?? '', 'raft');
    if (!existsSync(raft)) throw new Error(`${raft} is missing, so the gateway keeps what it has`);
    const [ofConsul, own] = [persistedTokens(this.#files.consul), persistedTokens(this.#files.gateway)];
    for (const name of agentTokenNames)
      if (ofConsul.get(name) !== own.get(name)) tokens.set(name, ofConsul.get(name));
    const left = await follower.follow();
    if (left.length > 0) throw new Error(left.map(({ id, file, why }) => `${id || file}: ${why}`).join('; '));
    return followMs;
  }

  /** Logs each failure once. */
  #task(work: () => Promise<number>, failure: string): Task {
    let logged = '';
    const round = (): Promise<number> =>
      work().catch((error: unknown) => {
        if (logged !== errorText(error)) this.#log.warn({ why: (logged = errorText(error)) }, failure);
        return followMs;
      });
    return new Task(systemClock, { round, retryMs: followMs });
  }
}
