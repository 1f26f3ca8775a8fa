import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { agentDatabaseFile, databaseFile } from '../../src/io/host/data-dir.ts';

// An agent that was started as `consul agent`, by a link or in the container image, may have been given the files of a real Consul.

export function hasState(directory: string): boolean {
  return [databaseFile, agentDatabaseFile].some((file) => existsSync(join(directory, file)));
}

export function hasRaftData(directory: string): boolean {
  return existsSync(join(directory, 'raft'));
}

export function hasOwnBlock({ given }: AgentConfig): boolean {
  return given.grapevine !== undefined || given.migration !== undefined;
}

/** Why `consul agent` must not start on a machine with this configuration. */
export function linkProblem(config: AgentConfig): string | undefined {
  const { dataDir, join: peers } = config;
  if (config.stateInMemory || dataDir === undefined) return undefined;
  const remedy =
    'This "consul" is a link to Grapevine. To run it with the files of Consul, use "grapevine swap", or let consul.service do so after "sudo grapevine swap -finish" (docs/runbook.md)';
  if (hasRaftData(dataDir) && !hasState(dataDir))
    return `${dataDir} holds the Raft data of a Consul server, so this agent would start without your keys and ACLs. ${remedy}`;
  const joins = peers.retryJoin.length + peers.startJoin.length > 0;
  const isGateway = existsSync(join(dataDir, databaseFile));
  return !config.server && joins && !isGateway && !hasOwnBlock(config)
    ? `these are the files of a client agent, which would become a gateway that holds all data. ${remedy}`
    : undefined;
}
