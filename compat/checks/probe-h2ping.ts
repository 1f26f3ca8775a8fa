import { isIP } from 'node:net';
import { trustMachineAuthorities } from '../../src/io/host/machine-authorities.ts';
import { startDeadline } from './deadline.ts';
import type { CheckDefinition } from './definition.ts';
import { goNetworkError, splitHostPort, withHost } from './go-errors.ts';
import type { Probe, ProbeResult } from './probe.ts';
import { networkTimeoutMs } from './probe-tcp.ts';
import { lookup } from '../../src/io/host/lookup.ts';

/** Passes if the server answers a ping of HTTP/2, over TLS unless the definition says otherwise. */
export function h2pingProbe(definition: CheckDefinition): Probe {
  return async (outer, agentTls) => {
    const { connect } = await import('node:http2');
    const { h2ping: address, h2pingPlain, tlsServerName, tlsSkipVerify } = definition;
    const target = splitHostPort(address);
    const host = 'problem' in target ? '' : target.host;
    const deadline = startDeadline(outer, networkTimeoutMs(definition));
    if (!h2pingPlain) trustMachineAuthorities();
    return new Promise<ProbeResult>((resolve) => {
      const finish = (status: ProbeResult['status'], output: string): void => {
        deadline.dispose();
        session.destroy();
        resolve({ status, output });
      };
      const session = connect(`${h2pingPlain ? 'http' : 'https'}://${withHost(address)}`, {
        ...agentTls,
        lookup,
        ...(tlsServerName || isIP(host) === 0 ? { servername: tlsServerName || host } : {}),
        rejectUnauthorized: !tlsSkipVerify,
      });
      session.on('error', (error) =>
        finish('critical', `Failed to dial to ${address}: ${goNetworkError(error, 'tcp', address)}`),
      );
      session.once('connect', () => {
        session.ping((error: Error | null) => {
          if (error === null) finish('passing', 'HTTP2 ping was successful');
          else finish('critical', `HTTP2 ping failed: ${error.message}`);
        });
      });
      deadline.signal.addEventListener(
        'abort',
        () => finish('critical', 'HTTP2 ping failed: context deadline exceeded'),
        { once: true },
      );
    });
  };
}
