import { loadAgentConfig } from '../../compat/config/load-config.ts';
import { noOptions } from '../../compat/config/load-options.ts';
import { renderProblems } from '../../compat/config/problems.ts';
import type { SourceSettings } from '../../migration/ports/gateway-port.ts';
import { Logging } from '../../src/io/host/logging.ts';
import { startGateway, type Gateway } from './gateway.ts';
import { migrationSettings } from './open-migration.ts';
import { startProblem } from './run-agent.ts';
import { joinHostPort } from '../../src/kernel/host-port.ts';

export interface TrialOptions {
  readonly datacenter: string;
  readonly source: Omit<SourceSettings, 'connectionsMax'>;
  /** Where it listens. */
  readonly client: string;
  readonly port: number;
  readonly version: string;
}

export interface Trial {
  readonly url: string;
  readonly migration: Gateway['migration'];
  /** Aborts with an Error when the gateway cannot go on. */
  readonly failed: AbortSignal;
  stop(): Promise<void>;
}

/** Starts the gateway of `grapevine try`: in memory, with one port, and with a Consul that it only reads. */
export async function startTrial({
  datacenter,
  source,
  client,
  port,
  version,
}: TrialOptions): Promise<Trial> {
  const loaded = await loadAgentConfig({
    ...noOptions,
    devMode: true,
    flags: {
      datacenter,
      node_name: 'grapevine-try',
      client_addr: client,
      // Without gossip nobody can join, and get the copy past Consul's ACLs.
      ports: { http: port, dns: -1, grpc: -1, serf_lan: -1, serf_wan: -1 },
      enable_debug: false,
      log_level: 'error',
      migration: { shadow: { percent: 100 } },
    },
  });
  if (!loaded.ok) throw new Error(renderProblems(loaded.error.problems));
  const config = loaded.value;
  const { connectionsMax } = config.migration;
  const failed = new AbortController();
  const logging = await Logging.open({ ...config.log, stream: process.stderr });
  const gateway = await startGateway({
    config,
    logging,
    version,
    migration: {
      ...migrationSettings(config),
      source: { ...source, connectionsMax, mayAddConnections: true, isReadOnly: true },
    },
    onFatal: (reason) => failed.abort(new Error(reason)),
    onLeave: () => undefined,
  }).catch((error: unknown) => {
    throw new Error(`${startProblem(error)} (-http-port, -client)`);
  });
  return {
    url: `http://${joinHostPort(client, port)}`,
    migration: gateway.migration,
    failed: failed.signal,
    stop: () => gateway.stop(false),
  };
}
