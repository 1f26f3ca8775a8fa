import type { AddressHealth } from '../../consul/http/address-health.ts';
import { Connection, type ConnectionOptions } from '../../consul/http/connection.ts';
import { FailoverConnections } from './failover-connections.ts';
import { HttpTailReader } from './http-tail-reader.ts';
import type { TailReader } from './tail-reader.ts';
import type { GatewayPort, SourceSettings } from '../../ports/gateway-port.ts';
import type { TailLimits } from '../limits.ts';
import type { Throttles } from '../throttles.ts';

/** Attempts of one request. The loops of the tail repeat it for as long as it takes. */
const attemptsMax = 2;

/** From this many milliseconds on, a wait for the gateway's own bound on requests is shown. */
const noticedWaitMs = 100;

export function openReader(
  source: SourceSettings,
  health: AddressHealth,
  gateway: GatewayPort,
  limits: TailLimits,
  throttles: Throttles,
): TailReader {
  const open = (address: string, concurrencyMax: number, more: Partial<ConnectionOptions> = {}): Connection =>
    new Connection({
      address,
      ...(source.token === '' ? {} : { token: source.token }),
      tls: source.tls,
      timeoutMs: limits.timeoutMs,
      concurrencyMax,
      uncompressed: true,
      isReadOnly: source.isReadOnly === true,
      // Half for blocking queries, half for other reads: neither starves the other.
      requestsPerSecondMax: Math.max(1, limits.requestsPerSecondMax / 2),
      attemptsMax,
      clock: gateway.clock,
      chance: gateway.random,
      onRetry: ({ reason, waitMs }) => throttles.note(`Consul: ${reason}`, waitMs + 2000),
      onThrottle: (waitMs) => {
        if (waitMs >= noticedWaitMs)
          throttles.note(`own bound of ${limits.requestsPerSecondMax} requests/s`, 2000);
      },
      ...more,
    });
  const addresses = source.addresses.map((address) => {
    const waiting = open(address, limits.waitingMax);
    const short = open(address, limits.shortMax, { borrowsFrom: waiting });
    return { waiting, short };
  });
  return new HttpTailReader(new FailoverConnections(addresses, health));
}
