import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import type { LoadOptions } from '../../compat/config/load-options.ts';
import { followsConsul } from '../../migration/ports/swapped-server.ts';
import { serverFileVariable } from '../../migration/swap/container.ts';
import { filesMaxOf } from '../../migration/swap/consul-process.ts';
import { isListening } from '../../migration/swap/running-agent.ts';
import { idleMs } from '../../migration/swap/server/client-ports.ts';
import { fleetProblem, quorumProblem } from '../../migration/swap/server/fleet-findings.ts';
import { apiOf } from '../../migration/swap/server/inspect-server.ts';
import {
  behindHcl,
  gossipPortOffset,
  loadServerFiles,
  socketOf,
  type ServerFiles,
} from '../../migration/swap/server/server-files.ts';
import { SwapRecord } from '../../migration/swap/server/swap-record.ts';
import { backoffMs } from '../../src/kernel/backoff.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { refusedCode } from '../swap/findings-text.ts';
import { movePorts, settingsOf } from '../swap/move-ports.ts';
import type { Child, Container } from './container.ts';
import { OldImage } from './old-image.ts';
import { isAnyOpen, neighbours, withoutGatewayMs } from './neighbours.ts';

// The supervisor of a server's container. The record of the swap says what runs:
//
//   none, joined        Consul with the client ports, and a gateway that joins. Then the ports move, on one server at a time.
//   swapped, final      the gateway with the client ports, and Consul on loopback
//   Consul is unneeded  only the gateway
//
// A new Consul has the client ports until they move. So without a record and without Consul's data, it starts only if Consul owns all
// data. The gateway asks the other gateways for that (swap/empty-server.ts), unless a neighbour has none.

const lookMs = 1000;
const restarts = { firstMs: 500, ceilingMs: 10_000 };
const refusals = { firstMs: 3000, ceilingMs: 30_000 };
/** A program that has run for so long starts again at once. */
const steadyMs = 30_000;
const moveMsMax = 120_000;

/** @throws StartupError */
export async function superviseServer(container: Container, { loadOptions }: AgentConfig): Promise<void> {
  const file = process.env[serverFileVariable] ?? '';
  if (!existsSync(file))
    throw new StartupError(
      `this server lacks the gateway's file. Mount the one that "grapevine migrate init" has written at ${file}`,
    );
  const options = { ...loadOptions, paths: [...loadOptions.paths, file] };
  await new Server(container, await loadServerFiles(options), options, file).run();
}

class Server {
  readonly #container: Container;
  #files: ServerFiles;
  readonly #options: LoadOptions;
  readonly #file: string;
  readonly #record: SwapRecord;
  readonly #oldImage: OldImage;
  /** Whether the Consul that was started last has the client ports. */
  #isInFront = false;
  /** Whether a move is restarting Consul. */
  #isMoving = false;
  #withoutGatewaySinceMs = performance.now();
  /** False while an empty server does not know that Consul owns all data. */
  #mayStartConsul: boolean;

  constructor(container: Container, files: ServerFiles, options: LoadOptions, file: string) {
    [this.#container, this.#files, this.#options, this.#file] = [container, files, options, file];
    this.#record = new SwapRecord(files.gateway);
    this.#oldImage = new OldImage(files.consul);
    this.#mayStartConsul =
      this.#record.read() !== undefined ||
      files.gateway.bootstrap ||
      existsSync(join(files.consul.dataDir ?? '', 'raft'));
  }

  async run(): Promise<void> {
    const container = this.#container;
    this.#resume();
    process.on('SIGHUP', () => void this.#forward('SIGHUP'));
    process.on('SIGUSR1', () => void this.#forward('SIGUSR1'));
    await container.unlessStopped(Promise.all([this.#keepConsul(), this.#keepGateway(), this.#takePorts()]));
    // The container may be killed before both programs have ended.
    if (this.#ownsData) this.#oldImage.refuse();
    // The gateway completes its requests at Consul.
    for (const child of [container.grapevine, container.consul])
      await child?.end(container.stopSignal ?? 'SIGTERM');
    if (this.#ownsData) this.#oldImage.refuse();
    else this.#oldImage.liftRefusal();
    if (!this.#oldImage.isWatched && this.#record.read() === 'swapped') this.#oldImage.watch();
  }

  get #ownsData(): boolean {
    return this.#record.ownsData || !followsConsul(this.#record.read() ?? 'joined');
  }

  /** The container may be killed at any time, so the volume is guarded while Consul runs behind the gateway. */
  #guardVolume(): void {
    if (this.#ownsData) this.#oldImage.refuseOthers();
    else this.#oldImage.liftRefusal();
  }

  #resume(): void {
    const record = this.#record;
    mkdirSync(this.#files.gateway.dataDir ?? '', { recursive: true, mode: 0o700 });
    // No cutover is possible until a move is complete.
    if (record.read() === 'to-gateway') record.write('joined');
    // The other servers may have no gateways yet.
    if (this.#oldImage.hasRun && record.read() === 'swapped' && !this.#ownsData) record.write('joined');
    record.isReady = false;
    record.doesConsulOwnData = false;
  }

  /** A gateway has no handler while it starts. It reloads the Consul behind it by itself. */
  async #forward(signal: NodeJS.Signals): Promise<void> {
    const { consul, grapevine } = this.#container;
    if (this.#isInFront) consul?.signal(signal);
    if (await isListening({ path: socketOf(this.#files) })) grapevine?.signal(signal);
  }

  get #isConsulUnneeded(): boolean {
    const state = this.#record.read();
    return state === 'consul-off' || (state === 'final' && this.#record.isConsulUnneeded);
  }

  async #keepConsul(): Promise<void> {
    const container = this.#container;
    for (let starts = 0, dueMs = 0, startedMs = 0; !container.isStopping; await container.sleep(idleMs)) {
      const { consul } = container;
      if (this.#isConsulUnneeded) {
        this.#oldImage.refuse();
        if (consul?.runs !== true) return;
        container.say('the migration is finished, so Consul ends');
        await consul.end('SIGKILL');
        return;
      }
      if (this.#isMoving) continue;
      if (consul?.runs === true) {
        if (this.#isInFront) continue;
        this.#guardVolume();
        // Consul deletes the canary before it listens.
        if (!this.#oldImage.isWatched && (await isListening(this.#files.behind))) this.#oldImage.watch();
      } else if (consul !== undefined && this.#isInFront) {
        // As without a supervisor, for example after `consul leave`.
        container.stop('SIGTERM', consul.code);
      } else if (performance.now() >= dueMs) {
        if (!this.#mayStartConsul) {
          if (await this.#hasNeighbourWithoutGateway()) this.#mayStartConsul = true;
          else dueMs = performance.now() + refusals.firstMs;
          continue;
        }
        if (!container.hasConsul)
          throw new StartupError(
            'the migration is not finished, and this image lacks Consul. Start the image that has it',
          );
        if (performance.now() - startedMs > steadyMs) starts = 0;
        startedMs = performance.now();
        dueMs = startedMs + backoffMs(starts++, restarts);
        this.#startConsul();
      }
    }
  }

  /** No cutover is possible while there is such a server. A swapped one looks like it only while it starts or stops, and has no API then. */
  async #hasNeighbourWithoutGateway(): Promise<boolean> {
    const { ports } = this.#files.consul;
    const hasGateway = (host: string): Promise<boolean> =>
      isAnyOpen([host], [ports.serfLan + gossipPortOffset]);
    const looks = (await neighbours(this.#files.consul)).map(async (host) => {
      const hadGateway = await hasGateway(host);
      const [gossips, hasApi] = await Promise.all([
        isAnyOpen([host], [ports.serfLan]),
        isAnyOpen([host], [ports.http, ports.https]),
      ]);
      return gossips && !hadGateway && !(await hasGateway(host)) ? { hasApi } : [];
    });
    const found = (await Promise.all(looks)).flat();
    if (found.length === 0) this.#withoutGatewaySinceMs = performance.now();
    return (
      found.some(({ hasApi }) => hasApi) || performance.now() - this.#withoutGatewaySinceMs > withoutGatewayMs
    );
  }

  #startConsul(): Child {
    const files = this.#files;
    this.#isInFront = (this.#record.read() ?? 'joined') === 'joined';
    this.#oldImage.unwatch();
    // Only the gateway's own Consul may start on outdated data.
    if (this.#isInFront) return this.#container.startConsul();
    this.#guardVolume();
    return this.#container.startConsulBehind(
      `-hcl=${behindHcl(files, filesMaxOf(process.pid))} ${this.#record.electionHcl}`,
      // A container returns with a new address. Unless its Consul has left, the others refuse that address for half a minute.
      `-hcl=leave_on_terminate = ${files.consul.leave.onTerminate}`,
    );
  }

  async #keepGateway(): Promise<void> {
    const container = this.#container;
    for (let starts = 0; await this.#untilInspectable();) {
      const startedMs = performance.now();
      const code = await container.startSwap(`-config-file=${this.#file}`).ended;
      // It was asked to leave.
      if (code === 0) return container.stop('SIGTERM');
      this.#mayStartConsul ||= this.#record.doesConsulOwnData;
      if (performance.now() - startedMs > steadyMs) starts = 0;
      if (!container.isStopping) container.say(`the gateway has ended with ${code}, and will start again`);
      await container.sleep(backoffMs(starts++, code === refusedCode ? refusals : restarts));
    }
  }

  /** The gateway's first start inspects Consul, and needs all its servers. Returns whether the container still runs. */
  async #untilInspectable(): Promise<boolean> {
    const container = this.#container;
    while (!container.isStopping && this.#mayStartConsul && this.#record.read() === undefined) {
      const problem = (await isListening(this.#files.front))
        ? await quorumProblem(apiOf(this.#files, 'front'))
        : 'it does not listen yet';
      if (problem === undefined) break;
      container.say(`the gateway waits for Consul: ${problem}`);
      await container.sleep(lookMs);
    }
    return !container.isStopping;
  }

  async #takePorts(): Promise<void> {
    const [container, record] = [this.#container, this.#record];
    // Two servers that try at the same time both back off, so each waits for a random time.
    for (let refused = 0; await container.sleep(backoffMs(refused, refusals, Math.random()) - lookMs);) {
      if ((record.read() ?? 'joined') !== 'joined') return;
      if (record.read() === undefined) continue;
      const problem = await fleetProblem(this.#files, apiOf(this.#files, 'gateway'));
      if (problem !== undefined) {
        container.say(`Consul keeps the client ports for now: ${problem}`);
        continue;
      }
      await this.#move().catch((error: unknown) => {
        container.say(`the client ports were not moved: ${errorText(error)}`);
        if (this.#isInFront && record.read() === 'to-gateway') record.write('joined');
      });
      refused += 1;
    }
  }

  async #move(): Promise<void> {
    // A reload may have changed them.
    const files = (this.#files = await loadServerFiles(this.#options));
    await movePorts(files, settingsOf(files), {
      force: this.#container.isForced,
      timeoutMs: moveMsMax,
      restartBehind: async (electionHcl) => {
        this.#isMoving = true;
        this.#record.electionHcl = electionHcl;
        await this.#restartBehind().finally(() => (this.#isMoving = false));
      },
    });
  }

  /** @throws StartupError */
  async #restartBehind(): Promise<void> {
    const [container, record] = [this.#container, this.#record];
    // With this signal Consul stays a voter.
    if (!container.isStopping) await container.consul?.end('SIGKILL');
    if (container.isStopping) throw new StartupError('the container stops');
    const consul = this.#startConsul();
    while (record.read() === 'to-gateway' && consul.runs && (await container.sleep(idleMs)));
    if (record.read() === 'swapped') return container.say('the gateway has the client ports');
    if (container.isStopping) throw new StartupError('the container stops');
    record.write('joined');
    // The gateway closes the ports when it next reads the record.
    while ((await isListening(this.#files.front)) && (await container.sleep(idleMs)));
    if (!container.isStopping) this.#startConsul();
    throw new StartupError(
      `Consul has ended with ${consul.code} behind the gateway, and has its ports again`,
    );
  }
}
