import type { GatewayPort } from '../ports/gateway-port.ts';
import type { Throttles } from './throttles.ts';
import { until } from '../../src/kernel/clock.ts';

/**
 * The bounds for what other gateways have not acknowledged yet. Beyond its own bounds, gossip drops messages and repairs the gaps
 * later.
 */
const messagesMax = 2048;
const bytesMax = 2 * 1024 * 1024;
/** The longest wait before a batch: one slow gateway must not stop replication for all. */
const waitMsMax = 500;
const reason = 'gossip backlog: other gateways do not keep up with replication';

/** Resolves when the other gateways have most of what was written here, or after 500 ms. Undefined: they have it now. */
export function untilOthersCaughtUp(
  { backlog, clock }: Pick<GatewayPort, 'backlog' | 'clock'>,
  throttles: Throttles,
  signal: AbortSignal,
): Promise<void> | undefined {
  const isBehind = (): boolean => {
    const { messages, bytes } = backlog();
    return messages > messagesMax || bytes > bytesMax;
  };
  if (!isBehind()) return undefined;
  throttles.note(reason, 3000);
  const caughtUp = until(clock, () => !isBehind() || signal.aborted, waitMsMax);
  return caughtUp.then(() => throttles.note(reason, 3000));
}
