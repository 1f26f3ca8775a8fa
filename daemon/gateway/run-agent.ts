import { rmSync, writeFileSync } from 'node:fs';
import { flushCompileCache } from 'node:module';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { fingerprint, watchedPaths, watchFiles } from '../../compat/config/watch-files.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { Logging, type Log } from '../../src/io/host/logging.ts';
import { collectOrphans } from '../../src/io/host/orphans.ts';
import { nameProcess } from '../../src/io/host/process-name.ts';
import { programName } from '../../compat/client/program-name.ts';
import { openServiceManager } from '../../src/io/host/service-manager.ts';
import { shortageOf } from '../../src/io/host/shortage.ts';
import { fatalDatabaseError, UnusableDatabaseError } from '../../src/io/store/sqlite/errors.ts';
import { packageVersion } from '../package-version.ts';
import type { GatewayOptions } from './gateway-options.ts';
import type { RunningAgent } from './gateway.ts';
import { sourceStack } from './source-stack.ts';

/**
 * Runs the gateway until it is told to stop, and ends the process: 0 after a stop, 1 after a failure. With `starting`, the first
 * signal during the start aborts that controller instead. The start then fails, or the agent runs on.
 */
export async function runAgent(
  config: AgentConfig,
  start = startByConfig,
  starting?: AbortController,
): Promise<never> {
  nameProcess(programName());
  // An agent's timers do not keep Node running. Before its ports are open, as during a swap, nothing else may either.
  setInterval(() => undefined, 3_600_000);
  // Whatever still has a timer or a file open then must not delay the end.
  process.exit(await run(config, start, starting));
}

/** A light agent loads none of a gateway's code. */
async function startByConfig(options: GatewayOptions): Promise<RunningAgent> {
  const { config } = options;
  if (config.gateways.length > 0) return (await import('../light/light-agent.ts')).startLightAgent(options);
  if (config.migration.sources.length > 0)
    await (await import('./name-at-consul.ts')).checkNameAtConsul(config);
  return (await import('./gateway.ts')).startGateway(options);
}

async function run(
  config: AgentConfig,
  start: typeof startByConfig,
  starting?: AbortController,
): Promise<number> {
  let logging: Logging;
  try {
    logging = await Logging.open(config.log);
  } catch (error) {
    console.error(`==> ${startProblem(error)}`);
    return 1;
  }
  const log = logging.log.child({ name: 'agent' });
  if (!config.log.json) printBanner(config);
  for (const warning of config.warnings) log.warn(warning);
  if (config.ignoredKeys.length > 0) {
    log.warn(
      { keys: config.ignoredKeys.join(', ') },
      'Grapevine does not use these configuration keys, and ignores them',
    );
  }
  // Before the start, so that a change during it is noticed.
  const filesAtStart = config.autoReloadConfig ? await fingerprint(watchedPaths(config)) : undefined;
  const watching = new AbortController();
  const manager = await openServiceManager(process.env, (why) =>
    log.warn({ why }, "cannot send the gateway's state to NOTIFY_SOCKET"),
  );
  let finish: (code: number) => void = () => undefined;
  const finished = new Promise<number>((resolve) => {
    finish = resolve;
  });
  let gateway: RunningAgent | undefined;
  let stopping: string | undefined;
  let wasSignalled = false;
  let restarts = false;
  const stop = (why: string): void => {
    const isSignal = why !== leaveRequested;
    if (isSignal && gateway === undefined && starting?.signal.aborted === false) {
      starting.abort(why);
      // After a restart the host has an agent again.
      if (why !== 'SIGALRM') return undefined;
    }
    // Service managers call `consul leave` and signal the process at once: it says goodbye first all the same.
    if (stopping === leaveRequested && !(isSignal && wasSignalled)) {
      wasSignalled ||= isSignal;
      return undefined;
    }
    if (stopping !== undefined) return finish(1);
    stopping = why;
    log.info({ why }, 'stopping');
    watching.abort();
    manager.stopping();
    // While it starts there is nothing to stop yet: that is seen to once it runs.
    if (gateway !== undefined) void gateway.stop(leaves(why)).then(() => finish(0));
  };
  // As Consul: a stopped server stays a member, which others see fail, unless the configuration has it say goodbye.
  const leaves = (why: string): boolean =>
    (why === 'SIGINT' && !config.leave.skipOnInterrupt) ||
    (why === 'SIGTERM' && config.leave.onTerminate) ||
    why === leaveRequested;
  process.on('SIGINT', () => stop('SIGINT'));
  process.on('SIGTERM', () => stop('SIGTERM'));
  // For a restart: it never leaves.
  process.on('SIGALRM', () => stop('SIGALRM'));
  const reload = async (): Promise<void> => {
    if (gateway === undefined) return;
    manager.reloading();
    await gateway.reload().finally(() => manager.ready());
  };
  process.on('SIGHUP', () => void reload());
  process.on('SIGUSR1', () => process.stderr.write(gateway?.metricsText() ?? ''));
  process.on('uncaughtException', (error) => {
    log.error(
      { err: error, stack: sourceStack(error) },
      'stopping after an unhandled error: please report this bug',
    );
    finish(1);
  });
  try {
    gateway = await start({
      config,
      logging,
      version: packageVersion(),
      onFatal: (reason, exitCode = 1) => {
        log.error(reason);
        finish(exitCode);
      },
      onDamaged: (reason) => {
        log.error(reason);
        restarts = true;
        finish(1);
      },
      onLeave: () => stop(leaveRequested),
    });
  } catch (error) {
    log.error(startProblem(error));
    await logging.close();
    return 1;
  }
  if (stopping !== undefined) void gateway.stop(leaves(stopping)).then(() => finish(0));
  const { pidFile } = config;
  // Not before it runs: a start that fails must not touch the file of the one that does run.
  const mayRun = pidFile === undefined || writePidFile(pidFile, log);
  if (!mayRun) {
    await gateway.stop(false);
    finish(1);
  } else if (stopping === undefined) {
    log.info(config.gateways.length > 0 ? 'light agent is running' : 'gateway is running');
    // Testcontainers waits for these words.
    if (process.env['GRAPEVINE_IMAGE_VOLUMES'] !== undefined)
      log.info('Consul agent running! (Grapevine serves its API)');
    if (process.pid === 1) {
      collectOrphans((why) =>
        log.warn({ why }, 'dead processes cannot be collected: start the container with --init'),
      );
    }
    manager.ready();
    if (filesAtStart !== undefined)
      void watchFiles(watchedPaths(config), filesAtStart, reload, watching.signal);
    // Not at the end alone: by then V8 has forgotten what only a start needs, and a gateway may be killed.
    setTimeout(flushCompileCache, keepCompiledMs).unref();
  }
  const code = await finished;
  if (mayRun && pidFile !== undefined) rmSync(pidFile, { force: true });
  await logging.close();
  if (restarts && stopping === undefined) restartProcess();
  return code;
}

/** Replaces this process by a new one with the same id, so that no service manager is needed. Returns where Node cannot do that. */
function restartProcess(): void {
  if (process.execve === undefined || process.platform === 'win32') return;
  console.error('==> The gateway restarts itself.');
  process.execve(
    process.execPath,
    [process.execPath, ...process.execArgv, ...process.argv.slice(1)],
    process.env,
  );
}

/** Clients that waited for the start come first. */
const keepCompiledMs = 2000;

const leaveRequested = 'leave requested over HTTP';

/** Returns whether the agent may run. A full disk is no reason to stop: the host would lose its DNS and API. */
function writePidFile(path: string, log: Log): boolean {
  try {
    writeFileSync(path, String(process.pid));
    return true;
  } catch (error) {
    log.error(`pid_file ${JSON.stringify(path)} cannot be written: ${(error as Error).message}`);
    return shortageOf(error) !== undefined;
  }
}

/** Why the gateway did not start, with what to do about it. */
export function startProblem(error: unknown): string {
  if (error instanceof StartupError || error instanceof UnusableDatabaseError) return error.message;
  const fatal = fatalDatabaseError(error);
  if (fatal !== undefined) return fatal;
  const { code, syscall, address, port } = error as NodeJS.ErrnoException & {
    address?: string;
    port?: number;
  };
  if (syscall === 'listen' || syscall === 'bind') {
    const where = port === undefined ? (address ?? 'its socket') : `${address}:${port}`;
    const advice: Readonly<Record<string, string>> = {
      EADDRINUSE: 'the address is already in use: stop what listens there, or choose another port or address',
      EACCES: 'no permission: ports below 1024 need privileges',
      EADDRNOTAVAIL: 'this machine has no such address: check client_addr, addresses and bind_addr',
    };
    return `cannot listen on ${where}: ${advice[code ?? ''] ?? code}`;
  }
  return sourceStack(error);
}

function printBanner(config: AgentConfig): void {
  const rows: readonly (readonly [string, string])[] = [
    ['Version', packageVersion()],
    ['Node name', JSON.stringify(config.nodeName)],
    ['Datacenter', `${JSON.stringify(config.datacenter)} (region ${JSON.stringify(config.region)})`],
    ['Server', `${config.server} (bootstrap: ${config.bootstrap})`],
    ['Client Addr', `${config.clientAddrs.join(' ')} (HTTP: ${config.ports.http}, DNS: ${config.ports.dns})`],
    config.gateways.length > 0
      ? ['Gateways', config.gateways.join(' ')]
      : [
          'Cluster Addr',
          `${config.advertiseAddr} (LAN: ${config.ports.serfLan}, WAN: ${config.ports.serfWan})`,
        ],
    ['Data', config.stateInMemory ? 'in memory' : String(config.dataDir)],
  ];
  process.stdout.write('==> Starting Grapevine agent...\n');
  for (const [name, value] of rows) process.stdout.write(`${name.padStart(14)}: ${value}\n`);
  process.stdout.write('\n==> Log data will now stream in as it occurs:\n\n');
}
