import type { Api } from '../../../compat/client/api.ts';
import type { AgentConfig } from '../../../compat/config/agent-config.ts';
import type { ServerFiles } from './server-files.ts';

export const transferPath = '/v1/operator/raft/transfer-leader';

/** Whether Consul is older than 1.15, and cannot hand over its leadership. A newer one responds 405. */
async function lacksTransfer(consul: Api): Promise<boolean> {
  return (await consul.statusOf(transferPath)) === 404;
}

/**
 * A server calls an election after one to two seconds times its `raft_multiplier`. Go's client gives up a session with the usual TTL
 * of 15 s if a renewal fails for half of that.
 */
export const quickMultiplier = 2;

export function hasSlowElections({ given }: AgentConfig): boolean {
  return (given.performance?.raft_multiplier ?? 5) > quickMultiplier;
}

/** Whether a restart of the leader costs an election. `consul`: any of its servers. */
export async function restartsAsLeader({ gateway }: ServerFiles, consul: Api): Promise<boolean> {
  return gateway.bootstrap || (await lacksTransfer(consul));
}
