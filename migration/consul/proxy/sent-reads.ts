/** The endpoints by which clients discover services. A request belongs to the first one that its path begins with. */
const discoveryEndpoints = [
  '/v1/catalog/service/',
  '/v1/catalog/services',
  '/v1/catalog/connect/',
  '/v1/catalog/node/',
  '/v1/catalog/nodes',
  '/v1/catalog/node-services/',
  '/v1/health/service/',
  '/v1/health/checks/',
  '/v1/health/connect/',
  '/v1/health/node/',
  '/v1/health/state/',
  '/v1/query/',
];

export function discoveryEndpointOf(path: string): string | undefined {
  return discoveryEndpoints.find((endpoint) => path.startsWith(endpoint));
}

/** Nobody asks about an earlier time. */
const keptSeconds = 90;

/** The requests of one endpoint that Consul has finished, or will finish, between two seconds of the monotonic clock. */
interface Span {
  readonly endpoint: string;
  readonly from: number;
  readonly to: number;
  /** Otherwise `from` is when they were sent. */
  readonly isAnswered: boolean;
  count: number;
}

/** How long the requests of one endpoint took that Consul has finished in an interval. */
export interface Took {
  readonly maxMs: number;
  readonly sumMs: number;
}

/**
 * Counts this gateway's reads of discovery, so that they can be told from those of other clients in Consul's metrics. Consul counts
 * a request when it has finished it. That is unknown for a request without a response: Consul may go on waiting after the gateway
 * has given up. So such a request counts within its time limit, in each interval where Consul has finished one that took as long.
 */
export class SentReads {
  readonly #monoMs: () => number;
  readonly #spans = new Map<string, Span>();
  #prunedAt = 0;

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
  }

  /** Returns a function to call when the response begins. Undefined: the request is not counted. */
  begin(method: string, path: string, limitMs: number): (() => void) | undefined {
    const endpoint = method === 'GET' ? discoveryEndpointOf(path) : undefined;
    if (endpoint === undefined) return undefined;
    const open = this.#add(endpoint, this.#second(), this.#second(limitMs), false);
    return () => {
      open.count -= 1;
      this.#add(endpoint, this.#second(), this.#second(), true);
    };
  }

  /** By endpoint: the most requests that Consul can have finished between two times, given as milliseconds before now. */
  between(
    fromAgoMs: number,
    toAgoMs: number,
    took: Readonly<Record<string, Took>> = {},
  ): Readonly<Record<string, number>> {
    const [first, last] = [this.#second(-fromAgoMs), this.#second(-toAgoMs)];
    const counts: Record<string, number> = {};
    const usedMs: Record<string, number> = {};
    // The youngest come first, because most of those fit into the sum of Consul's times.
    for (const { endpoint, from, to, count, isAnswered } of [...this.#spans.values()].toReversed()) {
      if (from > last || to < first) continue;
      const { maxMs = Infinity, sumMs = Infinity } = took[endpoint] ?? {};
      const leastMs = isAnswered ? 0 : Math.max(0, first - from - 1) * 1000;
      if (leastMs > maxMs) continue;
      const fitting =
        leastMs === 0 ? count : Math.min(count, Math.floor((sumMs - (usedMs[endpoint] ?? 0)) / leastMs));
      usedMs[endpoint] = (usedMs[endpoint] ?? 0) + fitting * leastMs;
      counts[endpoint] = (counts[endpoint] ?? 0) + fitting;
    }
    return counts;
  }

  #second(afterMs = 0): number {
    return Math.floor((this.#monoMs() + afterMs) / 1000);
  }

  #add(endpoint: string, from: number, to: number, isAnswered: boolean): Span {
    if (from > this.#prunedAt) {
      this.#prunedAt = from;
      for (const [name, span] of this.#spans)
        if (span.count === 0 || span.to < from - keptSeconds) this.#spans.delete(name);
    }
    const name = `${from} ${to} ${isAnswered} ${endpoint}`;
    const span = this.#spans.get(name) ?? { endpoint, from, to, isAnswered, count: 0 };
    this.#spans.set(name, span);
    span.count += 1;
    return span;
  }
}
