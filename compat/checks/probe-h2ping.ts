import type { ClientHttp2Session } from 'node:http2';
import { errorText } from '../../src/kernel/error-text.ts';
import { checkTls } from './check-tls.ts';
import { startDeadline } from './deadline.ts';
import type { CheckDefinition } from './definition.ts';
import { goNetworkError } from './go-errors.ts';
import { openSession } from './http2-session.ts';
import type { Probe } from './probe.ts';
import { networkTimeoutMs } from './probe-tcp.ts';

/** Passes if the server responds to a ping of HTTP/2, over TLS unless the definition says otherwise. */
export function h2pingProbe(definition: CheckDefinition): Probe {
  const { h2ping: address, h2pingPlain } = definition;
  return async (outer, agentTls) => {
    const deadline = startDeadline(outer, networkTimeoutMs(definition));
    const tls = h2pingPlain ? undefined : checkTls(definition, agentTls);
    let session: ClientHttp2Session | undefined;
    try {
      session = await openSession('h2pingCheck', address, tls, deadline.signal);
      await ping(session);
      return { status: 'passing', output: 'HTTP2 ping was successful' };
    } catch (error) {
      const { aborted } = deadline.signal;
      const output =
        session === undefined && !aborted
          ? `Failed to dial to ${address}: ${goNetworkError(error, 'tcp', address)}`
          : `HTTP2 ping failed: ${aborted ? 'context deadline exceeded' : errorText(error)}`;
      return { status: 'critical', output };
    } finally {
      deadline.dispose();
      session?.destroy();
    }
  };
}

function ping(session: ClientHttp2Session): Promise<void> {
  return new Promise((resolve, reject) => {
    session.once('error', reject).once('close', () => reject(new Error('EOF')));
    const send = (): boolean => session.ping((error) => (error === null ? resolve() : reject(error)));
    if (session.connecting) session.once('connect', () => session.destroyed || send());
    else send();
  });
}
