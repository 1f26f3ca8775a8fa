import { backoffMs } from '../../src/kernel/backoff.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import type { GatewayPort } from '../ports/gateway-port.ts';
import { ConnectionError } from '../consul/http/connection.ts';
import { backoffs } from '../consul/http/retry-policy.ts';

/** The pause before the next attempt: longer after each one that failed. `failures`: how many failed before the last one. */
export function retryMsAfter(failures: number, { random }: Pick<GatewayPort, 'random'>): number {
  return backoffMs(failures, backoffs.background, random());
}

/** The text of an error for `migrate status`. It leaves out Consul's address, which the status shows separately. */
export function describe(error: unknown): string {
  const text = errorText(error);
  if (/No cluster leader/i.test(text)) return 'Consul has no leader';
  if (error instanceof ConnectionError && error.kind === 'denied') {
    return `Consul refuses the token of this gateway: ${text.slice(text.indexOf('/v1/')).slice(0, 300)}`;
  }
  if (/\b429\b/.test(text)) return 'Consul answers 429 (too many requests)';
  return text.slice(0, 300);
}

/** Whether Consul did not respond. Another cluster may be at its address when it answers again. */
export function isUnreachable(error: unknown): boolean {
  return error instanceof ConnectionError && error.kind === 'unreachable';
}

/** Resolves with the promise, or when the signal is aborted. */
export async function orAborted(waiting: Promise<void> | undefined, signal: AbortSignal): Promise<void> {
  if (waiting === undefined || signal.aborted) return;
  let end = (): void => undefined;
  const aborted = new Promise<void>((resolve) => (end = resolve));
  signal.addEventListener('abort', end, { once: true });
  await Promise.race([waiting, aborted]);
  signal.removeEventListener('abort', end);
}
