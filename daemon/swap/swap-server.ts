import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { blocks, type Finding } from '../../migration/swap/findings.ts';
import type { Results } from '../../migration/swap/host.ts';
import { startFindings } from '../../migration/swap/inspect.ts';
import { isListening } from '../../migration/swap/running-agent.ts';
import { ownFileFindings } from '../../migration/swap/server/access-findings.ts';
import { inspectServer, joinFindings } from '../../migration/swap/server/inspect-server.ts';
import {
  gossipEntries,
  loadServerFiles,
  socketOf,
  type ServerFiles,
} from '../../migration/swap/server/server-files.ts';
import { SwapRecord } from '../../migration/swap/server/swap-record.ts';
import { userFindings } from '../../migration/swap/user.ts';
import { notifyProblem } from '../../src/io/host/service-manager.ts';
import { sqliteProblem } from '../../src/io/store/sqlite/open.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { runAgent } from '../gateway/run-agent.ts';
import { missingFile, startProblem } from '../gateway/start-problem.ts';
import { findConsulProcess } from '../../migration/swap/consul-process.ts';
import { done, passes, refusal, refusedCode } from './findings-text.ts';
import { askToFound } from './found.ts';
import { movePorts, settingsOf, type MoveOptions } from './move-ports.ts';
import { ServerGateway } from './server-gateway.ts';
import { recordArguments } from '../../migration/swap/unit-arguments.ts';
import { isSupervised } from '../../migration/swap/container.ts';

// The swap of one of Consul's servers.
//
// Promise: the machine's clients keep their addresses, sessions and locks. Consul keeps its quorum, its files and its data.
//
// Mechanism: two rounds. In the first, on all servers, a gateway joins without client ports, and Consul is untouched. In the second,
// on one server at a time, Consul restarts on loopback and the gateway takes the ports (move-ports.ts). Until the migration is
// finished, both run the machine's services and checks (migration/routing/shared-agent.ts).

/** Returns the exit code, unless this process becomes the gateway. @throws StartupError */
export async function swapServer(
  config: AgentConfig,
  options: MoveOptions & { readonly takePorts?: boolean; readonly found?: boolean },
): Promise<number> {
  const { dryRun = false, force = false, undo = false, takePorts = false } = options;
  const files = await loadServerFiles(config.loadOptions);
  if (options.found === true) return askToFound(files, options);
  const { consul, gateway } = files;
  const settings = settingsOf(files);
  const record = new SwapRecord(gateway);
  const isFirst = record.read() === undefined;
  const isWithoutConsul = isFirst ? await isConsulSilent(files) : record.read() === 'consul-off';
  const ofFile = ownFileFindings(files, !isWithoutConsul);
  // Once clients depend on the gateway, it starts whatever has become of Consul.
  if (!undo && (record.read() ?? 'joined') === 'joined' && !passes(ofFile, force)) return refusedCode;
  if ((undo || takePorts) && isSupervised())
    return refusal('this container moves its ports by itself. To return to Consul, see docs/containers.md');
  if (undo || takePorts) return movePorts(files, settings, options);
  if (await isListening({ path: socketOf(files) })) return done('The gateway of this server runs already.');
  if (!passes(userFindings(consul, record.file), force)) return refusedCode;

  const first = isFirst ? await inspectFirstStart(files, isWithoutConsul ? undefined : settings) : undefined;
  if (!passes(first?.findings ?? [], force)) return refusedCode;
  if (dryRun) {
    return isFirst && isWithoutConsul
      ? refusal(
          'Consul does not run on this server. A gateway would start, and serve only if it finds a finished migration',
        )
      : done(`A gateway can join on ${gateway.nodeName}.`);
  }
  recordArguments(config.loadOptions);
  const { startGateway } = await import('../gateway/gateway.ts');
  const warnings = [...gateway.warnings, ...ofFile.map(({ text }) => text)];
  return runAgent({ ...(isWithoutConsul ? joiningOnly(files) : gateway), warnings }, async (started) => {
    const log = started.logging.log.child({ name: 'agent.swap' });
    const server = new ServerGateway(files, {
      results: first?.results ?? new Map(),
      isWithoutConsul,
      log,
      // It leaves, so that no gate of the migration waits for it.
      onEnd: ({ kind, why }) =>
        void starting
          .then((running) => running.stop(true))
          .finally(() => started.onFatal(why, kind === 'refuse' ? refusedCode : 1)),
    });
    const starting = startGateway({ ...started, server });
    const running = await starting;
    const reload: typeof running.reload = () => {
      server.reloadConsul();
      return running.reload();
    };
    return { ...running, reload };
  });
}

async function isConsulSilent({ consul, front, behind }: ServerFiles): Promise<boolean> {
  return !(await isListening(front)) && !(await isListening(behind)) && !findConsulProcess(consul).ok;
}

/** The gateway's own file names the servers of the day of the migration, and Consul's files name those of today. */
function joiningOnly({ consul, gateway }: ServerFiles): AgentConfig {
  return {
    ...gateway,
    bootstrap: false,
    bootstrapExpect: 0,
    join: { ...gateway.join, retryJoin: [...new Set([...gateway.join.retryJoin, ...gossipEntries(consul)])] },
    migration: { ...gateway.migration, sources: [] },
  };
}

/** `settings`: undefined if Consul does not run. */
async function inspectFirstStart(
  files: ServerFiles,
  settings: object | undefined,
): Promise<{ readonly findings: readonly Finding[]; readonly results?: Results }> {
  const config = files.gateway;
  const ofStart = await startFindings({
    config,
    startProblems: async () => [
      sqliteProblem(),
      await notifyProblem(process.env),
      startProblem(config),
      await missingFile(config),
    ],
  });
  if (settings === undefined) return { findings: ofStart };
  try {
    const { findings, results } = await inspectServer(files, settings);
    return { findings: [...ofStart, ...findings, ...(await joinFindings(files, results))], results };
  } catch (error) {
    const hint = "Consul must run, and accept the settings of the block migration in the gateway's file";
    return { findings: [...ofStart, blocks(`this server cannot be checked: ${errorText(error)}. ${hint}`)] };
  }
}
