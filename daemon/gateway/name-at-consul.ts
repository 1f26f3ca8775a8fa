import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { Connection } from '../../migration/consul/http/connection.ts';
import { decodeObject, decodeObjects } from '../../migration/consul/read/decode.ts';
import { hiddenServiceIds } from '../../migration/consul/rules/hidden-services.ts';
import { systemClock } from '../../src/io/host/clock.ts';
import { databaseFile } from '../../src/io/host/data-dir.ts';
import { StartupError } from '../../src/kernel/startup-error.ts';
import { migrationSettings } from './open-migration.ts';

const aliveStatus = 1;
const limits = { timeoutMs: 2000, attemptsMax: 1, concurrencyMax: 1, requestsPerSecondMax: 100 };

/**
 * Refuses the first start under the name of a running Consul agent with services. In `local-reads` they would vanish as soon as this
 * gateway joins. If Consul does not respond, the gateway starts, and the gate `node-names` still guards the steps.
 * @throws StartupError
 */
export async function checkNameAtConsul(config: AgentConfig): Promise<void> {
  const { nodeName, dataDir } = config;
  const { source } = migrationSettings(config);
  if (source === undefined || (dataDir !== undefined && existsSync(join(dataDir, databaseFile)))) return;
  const {
    addresses: [address = ''],
    token,
    tls,
  } = source;
  const connection = new Connection({
    ...limits,
    address,
    token,
    tls,
    clock: systemClock,
    chance: Math.random,
  });
  const read = async (path: string): Promise<string> => {
    const answer = await connection
      .request({ method: 'GET', path, bytesMax: 2 ** 25 })
      .catch(() => undefined);
    return answer?.kind === 'answer' ? answer.body.toString() : '';
  };
  try {
    // The members come first: the gate `consul-servers` would take a read of the catalog for a client's.
    const members = decodeObjects(await read('/v1/agent/members'));
    const isOwn = (name: unknown): boolean =>
      typeof name === 'string' && name.toLowerCase() === nodeName.toLowerCase();
    if (!members.ok || !members.value.some(({ Name, Status }) => isOwn(Name) && Status === aliveStatus))
      return;
    const node = decodeObject(await read(`/v1/catalog/node/${encodeURIComponent(nodeName)}`));
    const hidden = node.ok ? hiddenServiceIds(node.value) : [];
    if (hidden.length === 0) return;
    throw new StartupError(
      `a Consul agent is named ${nodeName} too, and this gateway would hide its services (${hidden.join(', ')}): set another node_name, such as "${nodeName}-gateway"`,
    );
  } finally {
    connection.close();
  }
}
