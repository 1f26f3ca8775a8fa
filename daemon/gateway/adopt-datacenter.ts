import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { databaseFile, ensureDataDir } from '../../src/io/host/data-dir.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { migrationSettings } from './open-migration.ts';

/** In the data directory. The name is needed before the database is opened, and also when Consul is gone. */
const fileName = 'datacenter';
const answerMsMax = 3000;

/**
 * A new gateway whose configuration names no datacenter takes that of the Consul that it migrates from, and keeps it.
 * Undefined: the configuration stands. Nothing here stops a start: the gate `source-datacenter` reports a wrong name.
 */
export async function adoptedDatacenter(
  config: AgentConfig,
  warn: (text: string) => void,
): Promise<string | undefined> {
  if (config.given.datacenter !== undefined || config.gateways.length > 0) return undefined;
  const dataDir = config.stateInMemory ? undefined : config.dataDir;
  try {
    if (dataDir !== undefined && existsSync(join(dataDir, databaseFile))) {
      const file = join(dataDir, fileName);
      return existsSync(file) ? readFileSync(file, 'utf8').trim() : undefined;
    }
    const name = (await askSource(config)) ?? config.datacenter;
    if (dataDir !== undefined && (name !== config.datacenter || existsSync(join(dataDir, fileName)))) {
      ensureDataDir(dataDir);
      writeFileSync(join(dataDir, fileName), `${name}\n`, { flush: true });
    }
    return name === config.datacenter ? undefined : name;
  } catch (error) {
    const why = errorText(error);
    warn(
      `the name of Consul's datacenter could not be learned (${why}), so this gateway is in ${config.datacenter}. If Consul's ` +
        'has another name, start again with -datacenter and an empty data directory',
    );
    return undefined;
  }
}

/** Undefined: `migration.source` is not set. */
async function askSource(config: AgentConfig): Promise<string | undefined> {
  const { source } = migrationSettings(config);
  if (source === undefined) return undefined;
  const [{ Connection }, { readDatacenter }, { systemClock }] = await Promise.all([
    import('../../migration/consul/http/connection.ts'),
    import('../../migration/consul/cluster/source-traits.ts'),
    import('../../src/io/host/clock.ts'),
  ]);
  const connections = source.addresses.map(
    (address) =>
      new Connection({
        address,
        token: source.token,
        tls: source.tls,
        timeoutMs: answerMsMax,
        concurrencyMax: 1,
        requestsPerSecondMax: 100,
        attemptsMax: 2,
        clock: systemClock,
        chance: Math.random,
      }),
  );
  try {
    return await Promise.any(connections.map(readDatacenter));
  } catch (error) {
    throw error instanceof AggregateError ? error.errors[0] : error;
  } finally {
    for (const connection of connections) connection.close();
  }
}
