/** The time of `ready` has two or three round trips, so this is about 7 to 10 ms of distance. */
const nearerMs = 20;
const nearerShare = 0.75;
/** The first responses of a gateway that has just started are slow. */
const samplesMin = 4;

/**
 * How far each region is from a host: the shortest time in which any of its gateways has responded since the agent's start. Load
 * only lengthens responses, so a region that becomes busy does not seem further away.
 */
export class NearestRegion {
  readonly #bestMs = new Map<string, number>();
  readonly #samples = new Map<string, number>();

  measured(region: string, ms: number): void {
    this.#bestMs.set(region, Math.min(ms, this.#bestMs.get(region) ?? Infinity));
    this.#samples.set(region, (this.#samples.get(region) ?? 0) + 1);
  }

  isMeasured(region: string): boolean {
    return (this.#samples.get(region) ?? 0) >= samplesMin;
  }

  /** Whether another region could be clearly nearer than this one. */
  isFar(region: string): boolean {
    return (this.#bestMs.get(region) ?? 0) > nearerMs;
  }

  /** The nearest of `regions`, if it is clearly nearer than `home`. Undefined also while `home` is not measured. */
  nearerThan(home: string, regions: readonly string[]): string | undefined {
    const homeMs = this.#bestMs.get(home) ?? 0;
    const msOf = (region: string): number => this.#bestMs.get(region) ?? Infinity;
    return regions
      .filter((region) => msOf(region) < Math.min(homeMs - nearerMs, homeMs * nearerShare))
      .toSorted((a, b) => msOf(a) - msOf(b))[0];
  }
}
