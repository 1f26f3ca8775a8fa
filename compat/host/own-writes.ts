import { queryParts, type UpstreamRequest } from '../proxy/upstream-request.ts';

/** After this time a write has reached all gateways, unless a link is down. */
const spreadMs = 5000;

/** Not prepared queries, whose failover uses no copies with `?consistent`, and not snapshots, which are slow and catch up anyway. */
const plainReads = /^\/v1\/(kv|catalog|health|session|acl|config)\//;

/** With one of these parameters a client has chosen how fresh its read is, or waits for changes anyway. */
const modes: ReadonlySet<string> = new Set(['consistent', 'stale', 'max_stale', 'cached', 'index', 'hash']);

/**
 * At Consul a host's clients read their own writes. A gateway shows the writes that it has taken, but the agent may have moved to
 * another one since, in another region too. A `?consistent` read makes that gateway wait for them.
 */
export class OwnWrites {
  /** When each gateway last acknowledged a write of this host. */
  readonly #lastMs = new Map<string, number>();

  acknowledged(gateway: string, nowMs: number): void {
    this.#lastMs.set(gateway, nowMs);
  }

  /** The request with `?consistent`, if it is a default read and `gateway` may lack a write of this host. */
  consistentRead(request: UpstreamRequest, gateway: string, nowMs: number): UpstreamRequest | undefined {
    for (const [other, ms] of this.#lastMs) if (nowMs - ms > spreadMs) this.#lastMs.delete(other);
    if (request.method !== 'GET' || this.#lastMs.size === Number(this.#lastMs.has(gateway))) return undefined;
    const { path } = request;
    if (!plainReads.test(path)) return undefined;
    const query = path.includes('?') ? path.slice(path.indexOf('?') + 1) : undefined;
    if (queryParts(query ?? '').some(({ name }) => modes.has(name))) return undefined;
    return { ...request, path: `${path}${query === undefined ? '?' : '&'}consistent` };
  }
}
