/** A request is slow if it takes this much longer than twice the fastest one, which stands for the distance to Consul. */
const slowMs = 250;
/** A second is slow if this share of its requests were. */
const slowShare = 0.1;
const windowSeconds = 15;
/** The slow seconds in that window from which comparing stops, and replication slows down. One stall or election causes neither. */
const [comparingSeconds, replicationSeconds] = [3, 5];

/** Tells from the short requests that clients send to Consul whether the migration must give way to them. */
export class ClientDelays {
  readonly #monoMs: () => number;
  #seconds: { readonly at: number; requests: number; slow: number }[] = [];
  #fastestMs = Infinity;

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
  }

  /** Comparing stops. */
  get areSlow(): boolean {
    return this.#slowSeconds >= comparingSeconds;
  }

  /** That has not helped, so replication slows down too. */
  get staySlow(): boolean {
    return this.#slowSeconds >= replicationSeconds;
  }

  add(tookMs: number): void {
    const at = Math.floor(this.#monoMs() / 1000);
    let second = this.#seconds.at(-1);
    if (second?.at !== at) {
      second = { at, requests: 0, slow: 0 };
      this.#seconds = [...this.#seconds.slice(1 - windowSeconds), second];
    }
    this.#fastestMs = Math.min(this.#fastestMs, tookMs);
    second.requests += 1;
    if (tookMs > slowMs + 2 * this.#fastestMs) second.slow += 1;
  }

  get #slowSeconds(): number {
    const from = this.#monoMs() / 1000 - windowSeconds;
    return this.#seconds.filter(({ at, requests, slow }) => at >= from && slow >= slowShare * requests)
      .length;
  }
}
