import { debugConfig } from '../../compat/agent/debug-config.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { blocks, type Finding } from '../../migration/swap/findings.ts';
import type { Results } from '../../migration/swap/host.ts';
import { nodeIdOf, startFindings } from '../../migration/swap/inspect.ts';
import { isListening } from '../../migration/swap/running-agent.ts';
import { ownFileFindings } from '../../migration/swap/server/access-findings.ts';
import { inspectServer, joinFindings } from '../../migration/swap/server/inspect-server.ts';
import { loadServerFiles, socketOf, type ServerFiles } from '../../migration/swap/server/server-files.ts';
import { SwapRecord } from '../../migration/swap/server/swap-record.ts';
import { userFindings } from '../../migration/swap/user.ts';
import { notifyProblem } from '../../src/io/host/service-manager.ts';
import { sqliteProblem } from '../../src/io/store/sqlite/open.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { gatewayFacts } from '../gateway/gateway-facts.ts';
import { runAgent } from '../gateway/run-agent.ts';
import { missingFile, startProblem } from '../gateway/start-problem.ts';
import { packageVersion } from '../package-version.ts';
import { done, passes, refusedCode } from './findings-text.ts';
import { movePorts, type MoveOptions } from './move-ports.ts';
import { ServerGateway } from './server-gateway.ts';
import { recordArguments } from '../../migration/swap/unit-arguments.ts';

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
  options: MoveOptions & { readonly takePorts?: boolean },
): Promise<number> {
  const { dryRun = false, force = false, undo = false, takePorts = false } = options;
  const files = await loadServerFiles(config.loadOptions);
  const { consul, gateway } = files;
  const settings = debugConfig(
    consul,
    gatewayFacts(() => consul, nodeIdOf(consul), packageVersion()),
  );
  const record = new SwapRecord(gateway);
  const ofFile = ownFileFindings(files);
  // Once clients depend on the gateway, it starts whatever has become of Consul.
  if (!undo && (record.read() ?? 'joined') === 'joined' && !passes(ofFile, force)) return refusedCode;
  if (undo || takePorts) return movePorts(files, settings, options);
  if (await isListening({ path: socketOf(files) })) return done('The gateway of this server runs already.');
  if (!passes(userFindings(consul, record.file), force)) return refusedCode;

  const first = record.read() === undefined ? await inspectFirstStart(files, settings) : undefined;
  if (!passes(first?.findings ?? [], force)) return refusedCode;
  if (dryRun) return done(`A gateway can join on ${gateway.nodeName}.`);
  recordArguments(config.loadOptions);
  const { startGateway } = await import('../gateway/gateway.ts');
  const sources = record.read() === 'consul-off' ? [] : gateway.migration.sources;
  const warnings = [...gateway.warnings, ...ofFile.map(({ text }) => text)];
  return runAgent({ ...gateway, warnings, migration: { ...gateway.migration, sources } }, async (started) => {
    const log = started.logging.log.child({ name: 'agent.swap' });
    const server = new ServerGateway(files, first?.results ?? new Map(), log);
    const running = await startGateway({ ...started, server });
    const reload: typeof running.reload = () => {
      server.reloadConsul();
      return running.reload();
    };
    return { ...running, reload };
  });
}

async function inspectFirstStart(
  files: ServerFiles,
  settings: object,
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
  try {
    const { findings, results } = await inspectServer(files, settings);
    return { findings: [...ofStart, ...findings, ...(await joinFindings(files, results))], results };
  } catch (error) {
    const hint = "Consul must run, and accept the settings of the block migration in the gateway's file";
    return { findings: [...ofStart, blocks(`this server cannot be checked: ${errorText(error)}. ${hint}`)] };
  }
}
