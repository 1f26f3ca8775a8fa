/** Limits a rate, of bytes or of requests. Unused tokens are saved up to a burst. The bucket starts full. */
export class TokenBucket {
  readonly #perSecond: number;
  readonly #burst: number;
  #tokens: number;
  #atMs: number;

  constructor(perSecond: number, burst: number, nowMs: number) {
    this.#perSecond = perSecond;
    this.#burst = burst;
    this.#tokens = burst;
    this.#atMs = nowMs;
  }

  /**
   * Takes the tokens, or returns false and takes none. More than the burst can be taken from a full bucket, which leaves a debt;
   * otherwise a large message would never pass.
   */
  tryTake(tokens: number, nowMs: number): boolean {
    if (this.balance(nowMs) < Math.min(tokens, this.#burst)) return false;
    this.#tokens -= tokens;
    return true;
  }

  /** Takes tokens, going into debt if need be. Returns how long the caller must wait before it uses them. */
  reserve(nowMs: number, tokens = 1): number {
    const waitMs = this.#msToEarn(tokens - this.balance(nowMs));
    this.#tokens -= tokens;
    return waitMs;
  }

  /** How long it takes until there is a token. */
  waitMs(nowMs: number): number {
    return this.#msToEarn(1 - this.balance(nowMs));
  }

  /** The time from which `tryTake` grants this many tokens. */
  readyMs(tokens: number): number {
    return this.#atMs + this.#msToEarn(Math.min(tokens, this.#burst) - this.#tokens);
  }

  /** The tokens in the bucket. Negative: a debt. */
  balance(nowMs: number): number {
    const earned = (Math.max(0, nowMs - this.#atMs) / 1000) * this.#perSecond;
    this.#tokens = Math.min(this.#burst, this.#tokens + earned);
    this.#atMs = nowMs;
    return this.#tokens;
  }

  #msToEarn(tokens: number): number {
    return Math.max(0, Math.ceil((tokens / this.#perSecond) * 1000));
  }
}
