/** How long samples are kept, milliseconds, and how many at most. */
const windowMs = 600_000;
const samplesMax = 6000;

/** How far copying was behind Consul in the last ten minutes. */
export class LagSamples {
  readonly #samples: { readonly atMs: number; readonly lagMs: number }[] = [];

  /** `atMs`: wall clock. */
  add(atMs: number, lagMs: number): void {
    this.#samples.push({ atMs, lagMs });
    while (this.#samples.length > samplesMax || (this.#samples[0]?.atMs ?? atMs) < atMs - windowMs) {
      this.#samples.shift();
    }
  }

  /** The 99th percentile of the samples from `fromMs` on; null: there are none yet. */
  p99Ms(fromMs = 0): number | null {
    const sorted = this.#samples
      .filter(({ atMs }) => atMs >= fromMs)
      .map(({ lagMs }) => lagMs)
      .toSorted((a, b) => a - b);
    return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * 0.99))] ?? null;
  }
}
