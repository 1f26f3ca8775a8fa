import type { EventLoop } from './scheduler.ts';

/**
 * An event loop for work that can wait while new connections arrive.
 *
 * Node reads all ready sockets in each round, but accepts only one connection. If each round also gave 5 ms to waiting requests and
 * long tasks, a gateway with a fifth of a core would need 20 s to reach a renewal behind 900 other connections.
 */
export class AcceptingLoop implements EventLoop {
  readonly monoMs: () => number;
  readonly #loop: EventLoop;
  readonly #roundsMax: number;
  /** Undefined while no connections arrive. */
  #deferred: (() => void)[] | undefined;
  #hasAccepted = false;
  #rounds = 0;

  /** While connections keep arriving, up to `roundsMax` rounds in a row only accept them. */
  constructor(loop: EventLoop, roundsMax = 64) {
    this.#roundsMax = roundsMax;
    this.#loop = loop;
    this.monoMs = loop.monoMs;
  }

  /** To be called for each new connection, since more may be waiting behind it. */
  accepted(): void {
    this.#hasAccepted = true;
    if (this.#deferred !== undefined) return;
    this.#deferred = [];
    this.#rounds = 0;
    this.#loop.defer(this.#endRound);
  }

  readonly defer = (callback: () => void): void => {
    if (this.#deferred === undefined) this.#loop.defer(callback);
    else this.#deferred.push(callback);
  };

  readonly #endRound = (): void => {
    const goesOn = this.#hasAccepted && ++this.#rounds < this.#roundsMax;
    this.#hasAccepted = false;
    if (goesOn) return this.#loop.defer(this.#endRound);
    for (const callback of this.#deferred ?? []) this.#loop.defer(callback);
    this.#deferred = undefined;
  };
}
