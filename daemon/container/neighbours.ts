import { connect } from 'node:net';
import { isDiscovery } from '../../compat/cloud-join/arguments.ts';
import type { AgentConfig } from '../../compat/config/agent-config.ts';
import { hostOf, joinEntries } from '../../migration/swap/find-gateways.ts';

// What a container with an empty volume can tell from the open ports of the machines that it joins.

const connectMsMax = 1000;
/** Longer than a swapped server takes to stop or to start, while only its Consul listens. */
export const withoutGatewayMs = 60_000;

/** The machines of `retry_join`. */
export async function neighbours(config: AgentConfig): Promise<readonly string[]> {
  const entries = joinEntries(config);
  if (!entries.some(isDiscovery)) return entries.map(hostOf);
  return (await (await import('../../compat/cloud-join/discover-all.ts')).discoverAll(entries)).addresses.map(
    hostOf,
  );
}

/** Whether any of the machines accepts a connection on any of the ports. */
export async function isAnyOpen(hosts: readonly string[], ports: readonly number[]): Promise<boolean> {
  const answers = hosts.flatMap((host) =>
    ports.filter((port) => port > 0).map((port) => accepts(host, port)),
  );
  return (await Promise.all(answers)).includes(true);
}

function accepts(host: string, port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, timeout: connectMsMax });
    socket.once('connect', () => resolve(true)).once('close', () => resolve(false));
    for (const event of ['connect', 'timeout', 'error']) socket.once(event, () => socket.destroy());
  });
}
