/** Losses are remembered for a minute, second by second. Guess. */
const windowMs = 60_000;
const piecesMax = 60;

/**
 * How many more keys were deleted than created in the last minute, over all leaves. Without this sum, a Consul that has lost all
 * keys would pass the breaker one small leaf at a time. A queue, whose keys come and go, does not trip it.
 */
export class NetLoss {
  readonly #monoMs: () => number;
  #pieces: { readonly fromMs: number; loss: number }[] = [];

  constructor(monoMs: () => number) {
    this.#monoMs = monoMs;
  }

  add(loss: number): void {
    if (loss === 0) return;
    const now = this.#monoMs();
    const last = this.#pieces.at(-1);
    if (last !== undefined && now - last.fromMs < windowMs / piecesMax) last.loss += loss;
    else this.#pieces.push({ fromMs: now, loss });
    this.#pieces = this.#pieces.filter(({ fromMs }) => now - fromMs < windowMs);
  }

  /** The loss with `more` deletes. Keys that were created before others were deleted do not make up for these. */
  with(more: number): number {
    const now = this.#monoMs();
    let sum = 0;
    for (const { fromMs, loss } of this.#pieces) if (now - fromMs < windowMs) sum = Math.max(0, sum + loss);
    return Math.max(0, sum + more);
  }

  /** To be called when an operator allowed the deletes. */
  forgive(): void {
    this.#pieces = [];
  }
}
