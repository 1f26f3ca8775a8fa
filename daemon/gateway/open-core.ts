import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { found } from '../../compat/fleet/founding.ts';
import type { MigrationSettings } from '../../migration/ports/parts.ts';
import { scheduler, replicationScheduler, wakeScheduler } from '../../src/runtime/scheduler.ts';
import type { Log } from '../../src/io/host/logging.ts';
import { DamagedRowError } from '../../src/io/store/sqlite/checksum.ts';
import { fatalDatabaseError } from '../../src/io/store/sqlite/errors.ts';
import { LoopStalls } from '../../src/runtime/loop-stalls.ts';
import { gatewayFacts } from './gateway-facts.ts';
import { agentTokens, type AgentTokens } from '../../compat/acl/agent-tokens.ts';
import { isRepairedByStart, openState, type State } from './open-state.ts';
import { openFleet, type Fleet } from './open-fleet.ts';
import { migrationSettings } from './open-migration.ts';
import { logDefect } from './log-defect.ts';
import type { GatewayOptions } from './gateway-options.ts';

/** The settings that a reload replaces. Code that runs later must read them from this object each time. */
interface LiveSettings {
  config: AgentConfig;
  /** Consul's token and certificates. Undefined also for settings that are not from the configuration, which are not reloaded. */
  source: MigrationSettings['source'] | undefined;
}

/** What all other parts of a gateway stand on: its settings, its database, and its membership of the fleet. */
export interface Core extends State {
  readonly options: GatewayOptions;
  readonly current: LiveSettings;
  readonly migrationSettings: MigrationSettings;
  readonly tokens: AgentTokens;
  readonly log: Log;
  readonly gateway: ReturnType<typeof gatewayFacts>;
  readonly stalls: LoopStalls;
  readonly fleet: Fleet;
  /** Stops the process after an error of the database or the state machine. */
  readonly fail: (error: unknown) => void;
  /** Logs an error that a listener threw after a commit. */
  readonly defect: (error: unknown) => void;
}

/** Work that stalls the event loop for this many milliseconds is logged, because clients and other gateways notice it. */
const longStallMs = 100;

/** The clock for durations: it never steps. */
export const monoMs = (): number => performance.now();

/** Opens the database and the gossip ports. The drive loop is not started yet. */
export async function openCore(options: GatewayOptions): Promise<Core> {
  const tokens = agentTokens(options.config);
  const config: AgentConfig = { ...options.config, acl: tokens.inSettings(options.config.acl) };
  const log = options.logging.log.child({ name: 'agent' });
  const settings = options.migration ?? migrationSettings(config);
  const current = { config, source: options.migration === undefined ? settings.source : undefined };
  const state = openState(config);
  const { store, replica } = state;
  const gateway = gatewayFacts(() => current.config, state.nodeId, options.version);
  const fail = (error: unknown): void => {
    // A start that finds no damaged row would repair nothing, and might fail in the same way without end.
    const isRepairable = error instanceof DamagedRowError && isRepairedByStart(store);
    const stop = (isRepairable && options.onDamaged) || options.onFatal;
    stop(fatalDatabaseError(error) ?? `the state machine failed: ${String(error)}`);
  };
  const defect = (error: unknown): void => logDefect(log, 'after a commit', error);
  const stalls = new LoopStalls({
    monoMs,
    longMs: longStallMs,
    onLong: ({ what, ms }) =>
      log.warn({ ms: Math.round(ms), while: what }, 'the event loop stalled, and no client was served'),
  });
  const fleet = await openFleet({
    config,
    gateway,
    store,
    replica,
    log,
    stalls,
    onFatal: fail,
    onRefused: options.onFatal,
    onDefect: defect,
  }).catch((error: unknown) => {
    store.close();
    throw error;
  });
  if (config.bootstrap || config.devMode) found(fleet, store);
  for (const each of [scheduler, replicationScheduler, wakeScheduler])
    each.observe = (task, slice) => stalls.during(() => task, slice);
  return {
    ...state,
    options,
    current,
    migrationSettings: settings,
    tokens,
    log,
    gateway,
    stalls,
    fleet,
    fail,
    defect,
  };
}
