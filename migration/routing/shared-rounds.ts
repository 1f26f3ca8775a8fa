import { inTime, type Clock } from '../../src/kernel/clock.ts';

interface Round<Result> {
  readonly result: Promise<Result>;
  hasBegun: boolean;
}

/** A round waits at most this long for the one before it. */
const waitMsMax = 100;

/**
 * Lets callers share a piece of work. A caller that finds no round of its name under way begins one at once, and those that come
 * meanwhile share the next. So every result is from work that began after its call, and more load means fewer rounds for each call.
 */
export class SharedRounds<Result> {
  readonly #clock: Clock;
  readonly #latest = new Map<string, Round<Result>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Only the `work` of a round's first caller is run. */
  join(name: string, work: () => Promise<Result>): Promise<Result> {
    const before = this.#latest.get(name);
    if (before?.hasBegun === false) return before.result;
    const mayStart = before
      ? inTime(this.#clock, waitMsMax, Promise.allSettled([before.result]))
      : Promise.resolve();
    const result = mayStart
      .then(() => {
        round.hasBegun = true;
        return work();
      })
      .finally(() => this.#latest.get(name) === round && this.#latest.delete(name));
    const round: Round<Result> = { result, hasBegun: false };
    this.#latest.set(name, round);
    return result;
  }
}
