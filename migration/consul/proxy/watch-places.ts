import type { GatewayPort } from '../../ports/gateway-port.ts';

export interface WatchPlacesOptions {
  readonly gateway: Pick<GatewayPort, 'clock' | 'gateways' | 'log'>;
  /** The connections that `migration.limits.connections` leaves for clients' watches. */
  readonly connections: number;
  /** How many watches fit into HTTP/2 streams now; 0 if Consul does not speak it. */
  readonly streams: () => number;
  /** Reads Consul's `http_max_conns_per_client`. Undefined: the operator has set the number of connections. */
  readonly readLimit: (() => Promise<number | undefined>) | undefined;
}

/** Each connection costs a descriptor and buffers at both ends. */
const connectionsMax = 10_000;
const [readEveryMs, refusedMs] = [60_000, 3_600_000];

/**
 * How many different blocking queries of clients may wait at Consul at once. If there are more than connections, they use HTTP/2.
 * Without HTTP/2 the gateways share half of the connections that Consul allows one address, because they may all have the same.
 */
export class WatchPlaces {
  readonly #options: WatchPlacesOptions;
  #limit = 0;
  #readMs = -Infinity;
  #refusedUntilMs = 0;

  constructor(options: WatchPlacesOptions) {
    this.#options = options;
  }

  /** Consul is asked what it allows only once the watches need more. */
  count(watches: number): number {
    const { gateway, connections, streams, readLimit } = this.#options;
    if (watches <= connections) return connections;
    const inStreams = streams();
    if (inStreams > 0) return Math.max(connections, inStreams);
    const nowMs = gateway.clock.monoMs();
    if (nowMs < this.#refusedUntilMs) return connections;
    if (readLimit !== undefined && nowMs - this.#readMs >= readEveryMs) {
      this.#readMs = nowMs;
      void readLimit().then((limit) => (this.#limit = limit ?? this.#limit));
    }
    const share = Math.floor(this.#limit / 2 / Math.max(1, gateway.gateways().length));
    return Math.max(connections, Math.min(connectionsMax, share));
  }

  /** To be called when Consul or this machine refuses a connection. Returns whether further connections may be the cause. */
  refused(inUse: number): boolean {
    const { gateway, connections } = this.#options;
    const nowMs = gateway.clock.monoMs();
    if (inUse <= connections) return false;
    if (nowMs >= this.#refusedUntilMs)
      gateway.log.warn(
        { inUse, connections },
        "a connection to Consul was refused, so clients' blocking queries use fewer connections for an hour",
      );
    this.#refusedUntilMs = nowMs + refusedMs;
    return true;
  }
}
