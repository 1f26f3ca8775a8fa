import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { checkWithoutService, readDefinitions } from '../../compat/agent/configured-definitions.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { decideGossip } from '../../compat/config/decide-gossip.ts';
import { readCheckTls, readTlsFiles } from '../../compat/connections/tls-files.ts';
import { agentDatabaseFile, databaseFile } from '../../src/io/host/data-dir.ts';
import { keyringFile } from '../../src/io/gossip/keyring-file.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { hostTlsOnReload, tlsOnReload } from './listeners.ts';
import { migrationSettings } from './open-migration.ts';

/** Why an agent would refuse a configuration whose every key is valid; undefined where it would not. */
export function startProblem(config: AgentConfig): string | undefined {
  return definitionsProblem(config) ?? gossipProblem(config);
}

/** Consul refuses these too. */
export function definitionsProblem(config: AgentConfig): string | undefined {
  const definitions = readDefinitions(config);
  if (!definitions.ok) return definitions.error;
  const { dataDir } = config;
  // A database may have the service, registered over HTTP. Only the gateway can open it.
  const hasDatabase =
    dataDir !== undefined &&
    [databaseFile, agentDatabaseFile].some((file) => existsSync(join(dataDir, file)));
  return checkWithoutService(definitions.value, () => hasDatabase);
}

function gossipProblem(config: AgentConfig): string | undefined {
  const { dataDir, gossip } = config;
  // A light agent does not gossip.
  if (config.gateways.length > 0) return undefined;
  const keyring =
    dataDir === undefined || gossip.disableKeyringFile ? undefined : keyringFile(dataDir, 'lan');
  const hasKey = gossip.encryptKey !== undefined || (keyring !== undefined && existsSync(keyring));
  for (const pool of ['lan', 'wan'] as const) {
    const decision = decideGossip(config, pool, hasKey);
    if (decision.kind === 'refused') return decision.message;
  }
  return undefined;
}

/** Why it would not start on this machine, whose files may not be those of the gateway's. */
export async function missingFile(config: AgentConfig): Promise<string | undefined> {
  const tls = await tlsOnReload(config);
  if (!tls.ok) return tls.error;
  const ofHosts = await hostTlsOnReload(config);
  if (!ofHosts.ok) return ofHosts.error;
  const ofChecks = readCheckTls(config.checks.agentTls);
  if (!ofChecks.ok) return ofChecks.error;
  try {
    if (config.gatewayTls !== undefined) readTlsFiles(config.gatewayTls, 'grapevine.gateways');
    migrationSettings(config);
    return undefined;
  } catch (error) {
    return errorText(error);
  }
}
