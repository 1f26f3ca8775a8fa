import type { PartContext } from '../../ports/parts.ts';
import type { ShadowParts } from './shadow-parts.ts';

/** Asks the other gateways for their changes, and counts late arrivals and stale reads. One measurement runs at a time. */
export class StalenessMeter {
  readonly #context: PartContext;
  readonly #parts: ShadowParts;
  #measuring: Promise<void> | undefined;

  constructor(context: PartContext, parts: ShadowParts) {
    this.#context = context;
    this.#parts = parts;
  }

  /** Counts up to `agoMs` before now. If a measurement is running, it only waits for that one. */
  async measure(agoMs = 0): Promise<void> {
    const { state, sampling, intake, arrivals, staleReads } = this.#parts;
    if (!state.isMigrating || sampling.percent === 0 || !intake.isOpen) return;
    const beforeMs = this.#context.gateway.clock.monoMs() - agoMs;
    await (this.#measuring ??= arrivals
      .update(beforeMs)
      .then(() => staleReads.count(arrivals, beforeMs))
      .catch((error: unknown) => intake.noteDefect(error))
      .finally(() => (this.#measuring = undefined)));
  }

  /** Counts everything up to now, after the measurement that is running. */
  measureAll(): Promise<void> {
    return Promise.resolve(this.#measuring).then(() => this.measure());
  }
}
