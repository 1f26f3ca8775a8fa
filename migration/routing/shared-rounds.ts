import { inTime, type Clock } from '../../src/kernel/clock.ts';

interface Round<Item, Result> {
  readonly items: Item[];
  readonly result: Promise<Result>;
  hasBegun: boolean;
}

/** A round waits at most so long for the one before it. */
const waitMsMax = 100;

/**
 * Lets callers share a piece of work. A caller that finds no round of its name under way begins one at once, and those that come
 * meanwhile share the next. So every result is from work that began after its call, and more load means fewer rounds for each call.
 */
export class SharedRounds<Item, Result> {
  readonly #clock: Clock;
  readonly #itemsMax: number;
  readonly #latest = new Map<string, Round<Item, Result>>();

  constructor(clock: Clock, itemsMax = Infinity) {
    this.#clock = clock;
    this.#itemsMax = itemsMax;
  }

  /** The `work` of a round's first caller is done, with the items of all. */
  join(name: string, item: Item, work: (items: readonly Item[]) => Promise<Result>): Promise<Result> {
    const before = this.#latest.get(name);
    if (before?.hasBegun === false && before.items.length < this.#itemsMax) {
      before.items.push(item);
      return before.result;
    }
    const turn = before
      ? inTime(this.#clock, waitMsMax, Promise.allSettled([before.result]))
      : Promise.resolve();
    const result = turn
      .then(() => {
        round.hasBegun = true;
        return work(round.items);
      })
      .finally(() => this.#latest.get(name) === round && this.#latest.delete(name));
    const round: Round<Item, Result> = { items: [item], result, hasBegun: false };
    this.#latest.set(name, round);
    return result;
  }
}
