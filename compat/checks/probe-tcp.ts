import { dial } from '../connections/dial.ts';
import { nsPerMs } from '../wire/go-duration.ts';
import { checkTls } from './check-tls.ts';
import { startDeadline } from './deadline.ts';
import type { CheckDefinition } from './definition.ts';
import { goNetworkError, splitHostPort } from './go-errors.ts';
import type { Probe } from './probe.ts';

/** Consul's default timeout for network checks. */
export const networkTimeoutMsDefault = 10_000;

export function networkTimeoutMs(definition: CheckDefinition): number {
  return definition.timeoutNs > 0 ? definition.timeoutNs / nsPerMs : networkTimeoutMsDefault;
}

/** Passes if a connection (with TCPUseTLS a TLS session) can be opened. Sends nothing. */
export function tcpProbe(definition: CheckDefinition): Probe {
  const address = definition.tcp;
  const target = splitHostPort(address);
  if ('problem' in target) {
    const output = `dial tcp: ${target.problem}`;
    return () => Promise.resolve({ status: 'critical', output });
  }
  return async (outer, agentTls) => {
    const deadline = startDeadline(outer, networkTimeoutMs(definition));
    const tls = definition.tcpUseTls ? checkTls(definition, agentTls) : undefined;
    try {
      (await dial('tcpCheck', { ...target, tls }, deadline.signal)).destroy();
      return { status: 'passing', output: `TCP connect ${address}: Success` };
    } catch (error) {
      const output = deadline.signal.aborted
        ? `dial tcp ${address}: i/o timeout`
        : goNetworkError(error, 'tcp', address);
      return { status: 'critical', output };
    } finally {
      deadline.dispose();
    }
  };
}
