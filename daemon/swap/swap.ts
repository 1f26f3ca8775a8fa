import { join } from 'node:path';
import { agentTokens } from '../../compat/acl/agent-tokens.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { plural, terminalText } from '../../compat/text/format.ts';
import { cannotKeep } from '../../migration/swap/inspect-keeping.ts';
import { Placeholder } from '../../migration/swap/placeholder.ts';
import { notifyProblem } from '../../src/io/host/service-manager.ts';
import { sqliteProblem } from '../../src/io/store/sqlite/open.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { runAgent } from '../gateway/run-agent.ts';
import { loses, note } from '../../migration/swap/findings.ts';
import { Gateways } from '../../migration/swap/gateways.ts';
import { inspect, nodeIdOf, type Sides } from '../../migration/swap/inspect.ts';
import { endOutlivedAgent, isOutlived } from '../../migration/swap/outlived-agent.ts';
import { RunningAgent, type TokenFlags } from '../../migration/swap/running-agent.ts';
import { isSwapped, takeOver } from '../../migration/swap/take-over.ts';
import { undo, undoFindings } from '../../migration/swap/undo.ts';
import { missingFile, startProblem } from '../gateway/start-problem.ts';
import { openLightAgent, startLightAgent } from '../light/light-agent.ts';
import { missingNodeText, plainSwapText, reconnectText } from '../../migration/swap/swap-order.ts';
import { interruptible, wholeStep } from '../../compat/client/interrupt.ts';
import { debugConfig } from '../../compat/agent/debug-config.ts';
import { gatewayFacts } from '../gateway/gateway-facts.ts';
import { packageVersion } from '../package-version.ts';
import { findGateways, rememberGateways } from '../../migration/swap/find-gateways.ts';
import { done, passes, refusal, refusedCode, say } from './findings-text.ts';
import { recordArguments } from '../../migration/swap/unit-arguments.ts';
import { userFindings } from '../../migration/swap/user.ts';
import { agentDatabaseFile } from '../../src/io/host/data-dir.ts';
import {
  canStartConsul,
  finishedMarker,
  isUnitFinished,
  returnHost,
  stayConsul,
} from '../../migration/swap/server/consul-units.ts';
import { setTimeout as delay } from 'node:timers/promises';
import { ok } from '../../src/kernel/result.ts';

export interface SwapOptions extends TokenFlags {
  readonly dryRun?: boolean;
  readonly force?: boolean;
  readonly undo?: boolean;
  readonly keepNode?: boolean;
  readonly takePorts?: boolean;
  readonly found?: boolean;
  readonly finish?: boolean;
  readonly timeoutMs: number;
}

/** Returns the exit code, unless this process becomes the light agent. Only `-finish` works without a configuration. */
export async function runSwap(config: AgentConfig | undefined, options: SwapOptions): Promise<number> {
  try {
    if (config === undefined || options.finish === true)
      return await (await import('./finish.ts')).finishMachine(config, options);
    // A light agent loads none of a gateway's code.
    if (config.server) return await (await import('./swap-server.ts')).swapServer(config, options);
    const ofServers = options.found === true ? '-found' : options.takePorts === true && '-take-ports';
    if (ofServers)
      throw new StartupError(`${ofServers} is for Consul's servers, and these files lack server = true`);
    // An undo runs no script, and needs root to start Consul's agent.
    if (options.undo !== true) stayConsul();
    return await swap(config, options);
  } catch (error) {
    if (!(error instanceof StartupError)) throw error;
    console.error(terminalText(`==> ${error.message}`));
    return 1;
  }
}

async function swap(given: AgentConfig, options: SwapOptions): Promise<number> {
  const { dryRun = false, force: isForced = false, keepNode = false, timeoutMs } = options;
  const tokens = agentTokens(given);
  const agent = new RunningAgent(given, options, tokens);
  const isListening = await agent.isListening();
  const isLight = isListening && (await agent.isGrapevine());
  let isConsulRunning = isListening && !isLight;
  if (options.undo === true && isConsulRunning) {
    // An earlier undo may have been interrupted after Consul's start.
    if (!dryRun && canStartConsul()) await returnHost(() => Promise.resolve());
    return done("Consul's agent runs on this host: there is nothing to undo.");
  }
  if (options.undo !== true && isLight)
    return done(`This host is swapped already: Grapevine listens at ${agent.address}.`);
  if (!passes(userFindings(given, join(given.dataDir ?? '', agentDatabaseFile)), isForced))
    return isConsulRunning ? refusedCode : 1;
  if (options.undo === true && isUnitFinished())
    return refusal(
      `consul.service runs Grapevine on this host. To return to Consul, first delete ${finishedMarker}, and run "systemctl daemon-reload"`,
    );
  const waits = !isConsulRunning && !dryRun && options.undo !== true;
  const servers = isConsulRunning ? await agent.servers() : [];
  const find = (): ReturnType<typeof findGateways> => findGateways(given, servers);
  const found = given.gateways.length > 0 ? ok(given) : await (waits ? untilFound(find) : find());
  if (!found.ok) return refusal(found.error);
  const config = found.value;
  const sides: Sides = {
    config,
    tokens,
    agent,
    gateways: new Gateways(config),
    settings: (of) =>
      debugConfig(
        of,
        gatewayFacts(() => of, nodeIdOf(of), packageVersion()),
      ),
    startProblems: async () => [
      sqliteProblem(),
      await notifyProblem(process.env),
      startProblem(config),
      config.plaintextProblem,
      await missingFile(config),
    ],
  };

  if (options.undo === true) {
    if (!passes(await undoFindings(sides, isLight), isForced)) return 1;
    if (dryRun) return done('The swap can be undone.');
    // A lost terminal must not leave the host without an agent.
    process.on('SIGHUP', () => undefined);
    return interruptible(
      () => 'This host may have no agent: run "grapevine swap -undo" again.',
      () => wholeStep(async () => done((await undo(sides, isLight, timeoutMs)).join('\n'))),
    );
  }
  const isEnded = isConsulRunning && servers.length === 0 && (await isOutlived(sides));
  if (isEnded) {
    const outdated = loses(
      "this host was swapped before, and the registrations in Consul's files would replace those of its light agent: stop Consul's agent first, which keeps them",
    );
    if (isSwapped(config) && !passes([outdated], isForced)) return refusedCode;
    if (!passes(await endOutlivedAgent(sides, dryRun), isForced)) return refusedCode;
    if (dryRun)
      return done(`${config.nodeName} can be swapped. Consul's agent has no servers any more, and is ended.`);
    isConsulRunning = false;
  }
  const placeholder = new Placeholder(config);
  if (!isConsulRunning && !dryRun) placeholder.assertOwner();

  if (!isConsulRunning && !isEnded && isSwapped(config)) {
    if (dryRun) return done('This host is swapped already. Its light agent does not run.');
    recordArguments(given.loadOptions);
    return runAgent(config, (started) => startLightAgent(started, placeholder));
  }

  // An interrupted swap has killed Consul's agent. Without the placeholder, Consul ends the host's sessions within seconds.
  if (!isConsulRunning && !dryRun) placeholder.keepAliveWhileStarting();
  const inspection = await inspect(sides, isConsulRunning ? await agent.identify() : undefined, {
    keepsNode: isConsulRunning ? keepNode : placeholder.isKept,
    isDryRun: dryRun,
  });
  const { consul, findings } = inspection;
  const asksToKeep = keepNode && inspection.facts !== undefined && inspection.facts.phase !== 'final';
  const refuse = (): number => {
    if (asksToKeep && isConsulRunning) console.error(plainSwapText);
    return isConsulRunning ? refusedCode : 1;
  };
  const replaced = note(
    "this host was swapped before. The registrations of Consul's agent replace those of that light agent",
  );
  const notes = [
    ...(isSwapped(config) ? [replaced] : []),
    ...(isConsulRunning ? [note(asksToKeep ? reconnectText : missingNodeText)] : []),
    ...(keepNode && !isConsulRunning && !placeholder.isKept
      ? [note('-keep-node has no effect, because no Consul agent runs on this host')]
      : []),
  ];
  if (!passes([...findings, ...notes], isForced)) return refuse();
  const { services, checks } = inspection.host;
  const moving = `${plural(services.length, 'service')} and ${plural(checks.length, 'check')}`;
  if (consul !== undefined) {
    const id = nodeIdOf(config);
    const problem = await (dryRun
      ? Placeholder.tryOut(config, consul.program, id)
      : placeholder.prepare(consul.program, id));
    if (problem !== undefined && !passes([cannotKeep(problem)], isForced)) return refuse();
  }
  if (dryRun) return done(`${config.nodeName} can be swapped, with ${moving}.`);
  recordArguments(given.loadOptions);
  if (config !== given) rememberGateways(config);
  if (consul === undefined && (!placeholder.isKept || isConsulRunning)) await placeholder.remove();
  if (!config.log.json) say(`==> Swapping ${config.nodeName}, with ${moving}`);
  // The light agent opens its ports last. Until then nothing else keeps the process running while it waits for a gateway.
  setInterval(() => undefined, 60_000);
  const starting = new AbortController();
  return runAgent(
    config,
    (started) =>
      takeOver(
        () => openLightAgent(started, placeholder),
        started.logging.log.child({ name: 'agent.swap' }),
        {
          ...sides,
          inspection,
          placeholder,
          isConsulRunning,
          isForced,
          timeoutMs,
          interrupted: starting.signal,
        },
      ),
    isConsulRunning ? starting : undefined,
  );
}

const findAgainMs = 2000;

/** As Consul's `retry_join`: a new host may start before its servers. */
async function untilFound(find: () => ReturnType<typeof findGateways>): ReturnType<typeof findGateways> {
  for (let said = ''; ; await delay(findAgainMs)) {
    const found = await find();
    if (found.ok) return found;
    if (said !== found.error)
      console.error(terminalText(`Warning: ${(said = found.error)}. This host keeps trying`));
  }
}
