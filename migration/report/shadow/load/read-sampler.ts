/** A gateway is quiet up to this many reads in about this time. */
const [quietReads, quietMs] = [300, 30_000];
/** How many reads a busy gateway samples, and over which time it measures their rate. */
const [busyPerSecond, rateMs] = [5, 2000];

/** Draws reads at random, whatever their names: all at a quiet gateway, and a few each second at a busy one. */
export class ReadSampler {
  readonly #monoMs: () => number;
  readonly #random: () => number;
  /** Counts of reads that fade within `quietMs` and `rateMs`. */
  #slow = 0;
  #fast = 0;
  #atMs = -Infinity;
  /** The reads for which no sample stands yet. */
  #owed = 0;

  constructor(monoMs: () => number, random: () => number) {
    this.#monoMs = monoMs;
    this.#random = random;
  }

  /** Whether the next read is drawn. `isFixed`: the share is `percent` even at a busy gateway. */
  draws(percent: number, isFixed: boolean): boolean {
    const nowMs = this.#monoMs();
    this.#slow = 1 + this.#slow * Math.exp((this.#atMs - nowMs) / quietMs);
    this.#fast = 1 + this.#fast * Math.exp((this.#atMs - nowMs) / rateMs);
    this.#atMs = nowMs;
    const affordable = isFixed || this.#slow <= quietReads ? 1 : (busyPerSecond * rateMs) / 1000 / this.#fast;
    const share = Math.min(percent / 100, affordable);
    if (share === 0 || (share < 1 && this.#random() >= share)) return false;
    this.#owed += 1 / share;
    return true;
  }

  /** For how many reads the drawn one stands. That includes drawn reads for which the gateway had no time. */
  takeWeight(): number {
    const weight = Math.floor(this.#owed);
    this.#owed -= weight;
    return weight;
  }
}
