import type { GatewayPort } from './gateway-port.ts';

/** Resolves to the result of `work`, or to undefined after `ms`. The work is not cancelled. */
export async function inTime<T>(
  { clock }: Pick<GatewayPort, 'clock'>,
  ms: number,
  work: Promise<T>,
): Promise<T | undefined> {
  const over = new AbortController();
  const late = clock.sleep(ms, over.signal).then(() => undefined);
  try {
    return await Promise.race([work, late]);
  } finally {
    over.abort();
  }
}
