import { connect as connectTcp, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { trustMachineAuthorities } from '../../src/io/host/machine-authorities.ts';
import type { TlsFiles } from '../config/tls-files.ts';
import { nsPerMs } from '../wire/go-duration.ts';
import { startDeadline } from './deadline.ts';
import type { CheckDefinition } from './definition.ts';
import { goNetworkError, splitHostPort } from './go-errors.ts';
import type { Probe, ProbeResult } from './probe.ts';
import { lookup } from '../../src/io/host/lookup.ts';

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
    try {
      return await connectOnce(definition, open(definition, target, agentTls), deadline.signal);
    } finally {
      deadline.dispose();
    }
  };
}

function connectOnce(definition: CheckDefinition, socket: Socket, signal: AbortSignal): Promise<ProbeResult> {
  return new Promise((resolve) => {
    const finish = (result: ProbeResult): void => {
      signal.removeEventListener('abort', giveUp);
      socket.destroy();
      resolve(result);
    };
    const giveUp = (): void =>
      finish({ status: 'critical', output: `dial tcp ${definition.tcp}: i/o timeout` });
    socket.once(definition.tcpUseTls ? 'secureConnect' : 'connect', () =>
      finish({ status: 'passing', output: `TCP connect ${definition.tcp}: Success` }),
    );
    // Not `once`: a destroyed socket may emit further errors.
    socket.on('error', (error) =>
      finish({ status: 'critical', output: goNetworkError(error, 'tcp', definition.tcp) }),
    );
    if (signal.aborted) giveUp();
    else signal.addEventListener('abort', giveUp, { once: true });
  });
}

function open(
  definition: CheckDefinition,
  target: { readonly host: string; readonly port: number },
  agentTls: TlsFiles | undefined,
): Socket {
  if (!definition.tcpUseTls) return connectTcp({ ...target, lookup });
  trustMachineAuthorities();
  const servername = definition.tlsServerName || (isIP(target.host) === 0 ? target.host : '');
  return connectTls({
    ...agentTls,
    ...target,
    lookup,
    servername,
    rejectUnauthorized: !definition.tlsSkipVerify,
  });
}
