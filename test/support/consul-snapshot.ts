import type { CommandResult } from './agent-process.ts';

/**
 * Runs `consul snapshot save` at a server that may not be the leader. Consul resets about one in 200 snapshots on the TLS connection
 * between two of its servers (hashicorp/consul#6893). Only that failure is repeated, and only once.
 */
export async function saveSnapshot(save: () => Promise<CommandResult>): Promise<CommandResult> {
  const first = await save();
  return first.stderr.includes(':8300: read: connection reset by peer') ? save() : first;
}
