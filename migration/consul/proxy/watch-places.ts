import type { GatewayPort } from '../../ports/gateway-port.ts';

export interface WatchPlacesOptions {
  readonly gateway: Pick<GatewayPort, 'clock' | 'gateways' | 'log'>;
  /** The connections that `migration.limits.connections` leaves for clients' watches. */
  readonly connections: number;
  /** How many watches fit into HTTP/2 streams now; 0 if Consul does not speak it. */
  readonly streams: () => number;
  /** Whether a proxy may stand before Consul, which then sees all gateways at one address. */
  readonly mayBeProxied: () => boolean;
  /** Reads Consul's `http_max_conns_per_client`. */
  readonly readLimit: () => Promise<number | undefined>;
  /** False: the operator has set the number of connections. */
  readonly mayAddConnections: boolean;
}

/** Each connection costs a descriptor and buffers at both ends. */
const connectionsMax = 10_000;
const consulsDefaultLimit = 200;
const [readEveryMs, refusedMs] = [60_000, 3_600_000];

/**
 * How many different blocking queries of clients may wait at Consul at once. If there are more than connections, they use HTTP/2.
 * Without HTTP/2 the gateways share half of the connections that Consul allows one address, because they may all have the same.
 * Behind a proxy they do have the same. Clients' watches then get a third, replication's a fifth, and the rest stays free for writes.
 */
export class WatchPlaces {
  readonly #options: WatchPlacesOptions;
  #limit: number | undefined;
  #readMs = -Infinity;
  #refusedUntilMs = 0;

  constructor(options: WatchPlacesOptions) {
    this.#options = options;
  }

  /** Consul is asked what it allows only once the watches need more. */
  count(watches: number): number {
    const { gateway, connections, streams, mayAddConnections } = this.#options;
    if (watches === 0) return connections;
    const inStreams = watches > connections ? streams() : 0;
    if (inStreams > 0) return Math.max(connections, inStreams);
    const shareOf = (all: number): number => Math.floor(all / Math.max(1, gateway.gateways().length));
    if (this.#isShared) {
      const most = mayAddConnections && !this.#wasRefused ? connectionsMax : connections;
      return Math.min(most, Math.max(1, shareOf((this.#readLimit() ?? consulsDefaultLimit) / 3)));
    }
    if (watches <= connections || !mayAddConnections) return connections;
    return Math.max(connections, Math.min(connectionsMax, shareOf((this.#readLimit() ?? 0) / 2)));
  }

  /** Whether the places are a share of Consul's limit, so that cancelled queries must count too. */
  isStrict(places: number): boolean {
    const { connections, streams } = this.#options;
    return places > connections ? streams() === 0 : this.#isShared;
  }

  /** How many of so many connections replication may use for its watches. */
  forReplication(connections: number): number {
    return this.#isShared
      ? Math.min(connections, Math.ceil((this.#readLimit() ?? consulsDefaultLimit) / 5))
      : connections;
  }

  get #wasRefused(): boolean {
    return this.#options.gateway.clock.monoMs() < this.#refusedUntilMs;
  }

  get #isShared(): boolean {
    return this.#wasRefused || this.#options.mayBeProxied();
  }

  /** The limit as it was read last. */
  #readLimit(): number | undefined {
    const nowMs = this.#options.gateway.clock.monoMs();
    if (nowMs - this.#readMs >= readEveryMs) {
      this.#readMs = nowMs;
      void this.#options.readLimit().then((limit) => (this.#limit = limit ?? this.#limit));
    }
    return this.#limit;
  }

  /** To be called when Consul or this machine refuses a connection. Returns whether further connections may be the cause. */
  refused(inUse: number): boolean {
    if (inUse <= this.#options.connections) return false;
    this.overLimit(inUse);
    return true;
  }

  /** To be called when Consul says that this address has too many connections. Other gateways may have the same address. */
  overLimit(inUse: number): void {
    const { gateway, connections } = this.#options;
    const nowMs = gateway.clock.monoMs();
    if (nowMs >= this.#refusedUntilMs)
      gateway.log.warn(
        { inUse, connections },
        "a connection to Consul was refused, so clients' blocking queries use fewer connections for an hour",
      );
    this.#refusedUntilMs = nowMs + refusedMs;
  }
}
