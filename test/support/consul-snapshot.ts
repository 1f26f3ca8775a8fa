import type { CommandResult } from './agent-process.ts';

const reset = /snapshot.*:8300: read: connection reset by peer/gi;
const attemptsMax = 3;

/**
 * Runs `consul snapshot save` at a server that may not be the leader. Consul sometimes resets a snapshot on the TLS connection between
 * two of its servers (hashicorp/consul#6893). In the middle of the stream, the command only sees a file that is cut short. So a failure
 * is repeated only if the command or Consul's own log names that reset.
 */
export async function saveSnapshot(
  save: () => Promise<CommandResult>,
  consulLog: () => string | Promise<string>,
): Promise<CommandResult> {
  const resetsIn = (text: string): number => text.match(reset)?.length ?? 0;
  for (let attempt = 1; ; attempt++) {
    const before = resetsIn(await consulLog());
    const result = await save();
    if (result.code === 0 || attempt === attemptsMax) return result;
    if (resetsIn(result.stderr) + resetsIn(await consulLog()) <= before) return result;
  }
}
