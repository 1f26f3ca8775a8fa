import { createSocket, type Socket } from 'node:dgram';
import { isIPv6 } from 'node:net';
import { startDeadline } from './deadline.ts';
import type { CheckDefinition } from './definition.ts';
import { goNetworkError, splitHostPort } from './go-errors.ts';
import type { Probe, ProbeResult } from './probe.ts';
import { networkTimeoutMs } from './probe-tcp.ts';
import { lookup } from '../../src/io/host/lookup.ts';

/**
 * Sends an empty datagram. Passes if there is a response, or none within the timeout, since UDP servers need not
 * respond. Critical if the port is reported as closed. As in Consul since 1.13.
 */
export function udpProbe(definition: CheckDefinition): Probe {
  const address = definition.udp;
  const target = splitHostPort(address);
  if ('problem' in target) {
    const output = `dial udp: ${target.problem}`;
    return () => Promise.resolve({ status: 'critical', output });
  }
  return async (outer) => {
    const deadline = startDeadline(outer, networkTimeoutMs(definition));
    try {
      return await exchange(address, target, deadline.signal);
    } finally {
      deadline.dispose();
    }
  };
}

function exchange(
  address: string,
  target: { readonly host: string; readonly port: number },
  signal: AbortSignal,
): Promise<ProbeResult> {
  return new Promise((resolve) => {
    let socket: Socket | undefined;
    let over = false;
    const finish = (result: ProbeResult): void => {
      if (!over) socket?.close();
      over = true;
      signal.removeEventListener('abort', succeed);
      resolve(result);
    };
    // As in Consul, a name that is not resolved in time also counts as no response.
    const succeed = (): void => finish({ status: 'passing', output: `UDP connect ${address}: Success` });
    const fail = (error: unknown): void =>
      finish({ status: 'critical', output: goNetworkError(error, 'udp', address) });
    if (signal.aborted) succeed();
    else signal.addEventListener('abort', succeed, { once: true });
    lookup(target.host, { all: false }, (error, ip) => {
      if (over) return;
      if (error !== null || typeof ip !== 'string') return fail(error);
      socket = createSocket(isIPv6(ip) ? 'udp6' : 'udp4');
      socket.on('error', fail);
      socket.once('message', succeed);
      // The socket must be connected for the kernel to report "port unreachable" to it.
      socket.connect(target.port, ip, () => {
        if (!over) socket?.send(Buffer.alloc(0));
      });
    });
  });
}
