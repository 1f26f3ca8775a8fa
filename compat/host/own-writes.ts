/** After this time a write has reached all gateways, unless a link is down. */
const spreadMs = 5000;

/**
 * At Consul a host's clients read their own writes. A gateway shows the writes that it has taken, but the agent may have moved to
 * another one since, in another region too. That gateway must catch up first: see rule F8 of ../fleet/before-read.ts.
 */
export class OwnWrites {
  /** When each gateway last acknowledged a write of this host. */
  readonly #lastMs = new Map<string, number>();

  acknowledged(gateway: string, nowMs: number): void {
    this.#lastMs.set(gateway, nowMs);
  }

  mayBeMissingAt(gateway: string, nowMs: number): boolean {
    for (const [other, ms] of this.#lastMs) if (nowMs - ms > spreadMs) this.#lastMs.delete(other);
    return this.#lastMs.size > Number(this.#lastMs.has(gateway));
  }
}
