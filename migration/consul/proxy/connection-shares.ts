import type { GatewayPort } from '../../ports/gateway-port.ts';

export interface ConnectionSharesOptions {
  readonly gateway: Pick<GatewayPort, 'clock' | 'gateways' | 'log'>;
  /** The connections that `migration.limits.connections` leaves for clients' watches. */
  readonly connections: number;
  /** The same for their other requests, and for the watches of replication. */
  readonly requests: number;
  readonly replication: number;
  /** Consul runs on this machine, and no other gateway uses it. */
  readonly isOwnConsul: boolean;
  /** The address in use. Another one may have another limit. */
  readonly address: () => string | undefined;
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
/** More requests at once would only wait inside Consul, which has no fair queue. */
export const requestsMax = 256;
/** Fewer slots could not be divided among the priority requests and the rest. */
const requestsMin = 10;
const consulsDefaultLimit = 200;
/** How often Consul's limit on connections is read once it is known. */
const readEveryMs = 60_000;
/** How often it is read while it is unknown. */
const readAgainMs = 5000;
/** A gateway's own Consul refuses only while it still counts the queries of an earlier process. */
const refusedMs = { shared: 3_600_000, own: 60_000 };

/**
 * Divides the connections that Consul allows among clients' watches, their other requests, and replication's watches.
 *
 * A swapped server has its Consul to itself: see `sharesOfOwnConsul`.
 *
 * Separate gateways use HTTP/2 if they have more watches than connections. Without HTTP/2 they share half of the connections that
 * Consul allows one address, because they may all have the same. Behind a proxy they do have the same. Clients' watches then get a
 * third, their other requests a quarter, and replication's watches a fifth.
 */
export class ConnectionShares {
  readonly #options: ConnectionSharesOptions;
  #limit: number | undefined;
  #read: { readonly atMs: number; readonly address: string | undefined } | undefined;
  #refusedUntilMs = 0;

  constructor(options: ConnectionSharesOptions) {
    this.#options = options;
  }

  /** Consul is asked what it allows only once the watches need more. */
  forWatches(watches: number): number {
    const { connections, streams, mayAddConnections } = this.#options;
    if (watches === 0) return connections;
    const inStreams = watches > connections ? streams() : 0;
    if (inStreams > 0) return Math.max(connections, inStreams);
    if (this.#isShared) {
      const most = mayAddConnections && !this.#wasRefused ? connectionsMax : connections;
      return Math.min(most, Math.max(1, this.#shareOf((this.#readLimit() ?? consulsDefaultLimit) / 3)));
    }
    if (watches <= connections || !mayAddConnections) return connections;
    const share = this.#ofOwnConsul?.watches ?? this.#shareOf((this.#readLimit() ?? 0) / 2);
    return Math.max(connections, Math.min(connectionsMax, share));
  }

  /** For clients' other requests, if this many need a connection. */
  forRequests(wanted: number): number {
    const { requests, mayAddConnections } = this.#options;
    if (wanted < requestsMin / 2) return requests;
    if (this.#isShared) {
      const share = this.#shareOf((this.#readLimit() ?? consulsDefaultLimit) / 4);
      return Math.min(
        mayAddConnections && !this.#wasRefused ? requestsMax : requests,
        Math.max(requestsMin, share),
      );
    }
    if (!mayAddConnections) return requests;
    const share = this.#ofOwnConsul?.requests ?? this.#shareOf((this.#readLimit() ?? 0) / 6);
    return Math.max(requests, Math.min(requestsMax, share));
  }

  /** Whether the slots are a share of Consul's limit, so that cancelled queries must count too. */
  isStrict(slots: number): boolean {
    const { connections, streams } = this.#options;
    return slots > connections ? streams() === 0 : this.#isShared;
  }

  get forReplication(): number {
    const { replication } = this.#options;
    return this.#isShared
      ? Math.min(replication, Math.ceil((this.#readLimit() ?? consulsDefaultLimit) / 5))
      : Math.max(replication, this.#ofOwnConsul?.replication ?? 0);
  }

  #shareOf(all: number): number {
    return Math.floor(all / Math.max(1, this.#options.gateway.gateways().length));
  }

  get #ofOwnConsul(): ReturnType<typeof sharesOfOwnConsul> | undefined {
    const { isOwnConsul, mayAddConnections } = this.#options;
    return isOwnConsul && mayAddConnections ? sharesOfOwnConsul(this.#readLimit() ?? 0) : undefined;
  }

  get #wasRefused(): boolean {
    return this.#options.gateway.clock.monoMs() < this.#refusedUntilMs;
  }

  get #isShared(): boolean {
    return this.#wasRefused || (!this.#options.isOwnConsul && this.#options.mayBeProxied());
  }

  /** The limit as it was read last. */
  #readLimit(): number | undefined {
    const nowMs = this.#options.gateway.clock.monoMs();
    const address = this.#options.address();
    if (this.#read?.address !== address) [this.#read, this.#limit] = [undefined, undefined];
    const isDue =
      nowMs - (this.#read?.atMs ?? -Infinity) >= (this.#limit === undefined ? readAgainMs : readEveryMs);
    if (isDue) {
      this.#read = { atMs: nowMs, address };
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
    const { gateway, connections, isOwnConsul } = this.#options;
    const nowMs = gateway.clock.monoMs();
    if (nowMs >= this.#refusedUntilMs)
      gateway.log.warn(
        { inUse, connections },
        `a connection to Consul was refused, so clients' blocking queries use fewer connections for ${isOwnConsul ? 'a minute' : 'an hour'}`,
      );
    this.#refusedUntilMs = nowMs + refusedMs[isOwnConsul ? 'own' : 'shared'];
  }
}

/** Covers the least shares, the gateway's own short requests, and an operator's commands. */
const spareConnections = 128;

/**
 * Clients come first. Replication gets only half of the rest, because Consul goes on counting its long watches for minutes after a
 * restart of the gateway.
 */
function sharesOfOwnConsul(limit: number): Readonly<Record<'requests' | 'watches' | 'replication', number>> {
  const requests = Math.min(requestsMax, Math.floor(limit / 16));
  const rest = limit - requests - spareConnections;
  const watches = Math.min(connectionsMax, Math.floor((rest * 5) / 6));
  return { requests, watches, replication: Math.min(connectionsMax, Math.floor((rest - watches) / 2)) };
}
