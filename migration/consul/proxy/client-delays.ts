/** A request is slow if it takes this much longer than twice the fastest of its kind, which stands for the distance to Consul. */
const slowMs = 250;
/** The fastest request counts for this long at least, and twice as long at most, because Consul's leader may move far away. */
const periodMs = 180_000;
/** A second is slow if this share of its requests were. */
const slowShare = 0.1;
const windowSeconds = 15;
/** The slow seconds in that window from which comparing stops, and replication slows down. One stall or election causes neither. */
const [comparingSeconds, replicationSeconds] = [3, 5];

/** Tells from the short requests that clients send to Consul whether the migration must be throttled for their sake. */
export class ClientDelays {
  readonly #monoMs: () => number;
  #seconds: { readonly at: number; requests: number; slow: number }[] = [];
  /** By kind, in this period and in the one before. */
  #fastestMs = { now: new Map<string, number>(), before: new Map<string, number>() };
  #period = 0;
  #address: string | undefined;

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

  /** Requests of one `kind` at one `address` take the same way through Consul's servers. */
  add(tookMs: number, kind: string, address: string | undefined): void {
    const at = Math.floor(this.#monoMs() / 1000);
    let second = this.#seconds.at(-1);
    if (second?.at !== at) {
      second = { at, requests: 0, slow: 0 };
      this.#seconds = [...this.#seconds.slice(1 - windowSeconds), second];
    }
    second.requests += 1;
    if (tookMs > slowMs + 2 * this.#fastest(tookMs, kind, address)) second.slow += 1;
  }

  #fastest(tookMs: number, kind: string, address: string | undefined): number {
    const period = Math.floor(this.#monoMs() / periodMs);
    if (period !== this.#period || address !== this.#address) {
      const goesOn = period === this.#period + 1 && address === this.#address;
      this.#fastestMs = { now: new Map(), before: goesOn ? this.#fastestMs.now : new Map() };
      [this.#period, this.#address] = [period, address];
    }
    const { now, before } = this.#fastestMs;
    const fastestMs = Math.min(tookMs, now.get(kind) ?? Infinity);
    now.set(kind, fastestMs);
    return Math.min(fastestMs, before.get(kind) ?? Infinity);
  }

  get #slowSeconds(): number {
    const from = this.#monoMs() / 1000 - windowSeconds;
    return this.#seconds.filter(({ at, requests, slow }) => at >= from && slow >= slowShare * requests)
      .length;
  }
}
