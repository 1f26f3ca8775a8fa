import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { collectOrphans } from '../../src/io/host/orphans.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { Container } from './container.ts';

// `agent` in an image that also has the site's Consul (migration/swap/container.ts). It does what systemd and the operator do on a
// machine: it runs Consul with the container's own flags, runs `grapevine swap` beside it, and ends Consul after the migration.
//
// Promise: killed at any moment, the container starts again in the state that its volume records.

/** Runs until the container is to end, and then ends this process. `flags`: the words after `agent`. */
export async function supervise(config: AgentConfig, flags: readonly string[]): Promise<never> {
  const container = new Container(flags);
  for (const signal of ['SIGTERM', 'SIGINT'] as const) process.on(signal, () => container.stop(signal));
  if (process.pid === 1) collectOrphans((why) => container.say(`dead processes cannot be collected: ${why}`));
  // A handler of a signal does not keep Node running.
  setInterval(() => undefined, 3_600_000);
  try {
    // A host loads none of a gateway's code.
    if (config.server) await (await import('./server.ts')).superviseServer(container, config);
    else await (await import('./host.ts')).superviseHost(container, config);
  } catch (error) {
    container.say(errorText(error));
    container.stop('SIGTERM');
    container.exitCode = 1;
    for (const child of [container.grapevine, container.consul]) await child?.end('SIGTERM');
  }
  process.exit(container.exitCode);
}
