/** Long enough to include a scan of a large Consul. */
const windowSeconds = 60;

export interface ReadRate {
  readonly requestsPerSecond: number;
  readonly bytesPerSecond: number;
  /** Since the gateway started. */
  readonly requests: number;
  readonly bytes: number;
}

/** Counts the migration's own requests to Consul, and the bytes of their responses. */
export class ReadMeter {
  readonly #monoMs: () => number;
  readonly #startMs: number;
  #total = { requests: 0, bytes: 0 };
  /** The totals before the first request of each recent second. */
  readonly #marks: { readonly atMs: number; readonly requests: number; readonly bytes: number }[] = [];

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
    this.#startMs = monoMs();
  }

  add(bytes: number): void {
    const atMs = this.#monoMs();
    if (atMs - (this.#marks.at(-1)?.atMs ?? -Infinity) >= 1000) this.#marks.push({ atMs, ...this.#total });
    if (this.#marks.length > windowSeconds) this.#marks.shift();
    this.#total = { requests: this.#total.requests + 1, bytes: this.#total.bytes + bytes };
  }

  /** The rates are those of the last minute. */
  get rate(): ReadRate {
    const nowMs = this.#monoMs();
    const from = this.#marks.find(({ atMs }) => nowMs - atMs <= 1000 * windowSeconds) ?? this.#total;
    const seconds = Math.max(1, Math.min(windowSeconds, (nowMs - this.#startMs) / 1000));
    return {
      ...this.#total,
      requestsPerSecond: Math.round((this.#total.requests - from.requests) / seconds),
      bytesPerSecond: Math.round((this.#total.bytes - from.bytes) / seconds),
    };
  }
}
