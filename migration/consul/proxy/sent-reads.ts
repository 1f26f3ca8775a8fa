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
  count: number;
}

/**
 * Counts this gateway's reads of discovery, so that they can be told from those of other clients in Consul's metrics. Consul counts
 * a request when it has finished it. That is unknown for a request without a response: Consul may go on waiting after the gateway
 * has given up. So such a request counts for its whole time limit.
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
    const open = this.#add(endpoint, this.#second(), this.#second(limitMs));
    return () => {
      open.count -= 1;
      this.#add(endpoint, this.#second(), this.#second());
    };
  }

  /** By endpoint: the most requests that Consul can have finished between two times, given as milliseconds before now. */
  between(fromAgoMs: number, toAgoMs: number): Readonly<Record<string, number>> {
    const [first, last] = [this.#second(-fromAgoMs), this.#second(-toAgoMs)];
    const counts: Record<string, number> = {};
    for (const { endpoint, from, to, count } of this.#spans.values())
      if (from <= last && to >= first) counts[endpoint] = (counts[endpoint] ?? 0) + count;
    return counts;
  }

  #second(afterMs = 0): number {
    return Math.floor((this.#monoMs() + afterMs) / 1000);
  }

  #add(endpoint: string, from: number, to: number): Span {
    if (from > this.#prunedAt) {
      this.#prunedAt = from;
      for (const [name, span] of this.#spans)
        if (span.count === 0 || span.to < from - keptSeconds) this.#spans.delete(name);
    }
    const name = `${from} ${to} ${endpoint}`;
    const span = this.#spans.get(name) ?? { endpoint, from, to, count: 0 };
    this.#spans.set(name, span);
    span.count += 1;
    return span;
  }
}
