import { must } from '../../../src/kernel/assert.ts';
import { LockedCounter } from './locked-counter.ts';
import type { AnyPlace, Observations } from './observations.ts';
import { Queue } from './queue.ts';
import { replacedList, singleKey, Watched } from './watched.ts';

interface Program {
  /** Returns whether all its requests got a response. */
  round(first: AnyPlace, second: AnyPlace): Promise<boolean>;
}

/** The programs whose keys are below `prefix`. No fault may end the sessions. */
export function programsOfKeys(
  seen: Observations,
  prefix: string,
  sessions: readonly [string, string],
): readonly Program[] {
  return [
    new LockedCounter(seen, prefix, sessions),
    new Watched(seen, `${prefix}setting`, singleKey),
    new Watched(seen, `${prefix}routes`, replacedList),
    new Queue(seen, `${prefix}queue/`),
  ];
}

/** Repeats programs, each round at the next pair of places. So during a migration, clients of Consul work with clients of the gateways. */
export class Rounds {
  /** While this is set, no round begins. */
  isPaused = false;
  /** How many rounds each program has completed. */
  readonly counts: number[] = [];
  readonly #seen: Observations;
  readonly #places: () => readonly AnyPlace[];

  constructor(seen: Observations, places: () => readonly AnyPlace[]) {
    [this.#seen, this.#places] = [seen, places];
  }

  get pairs(): readonly (readonly [AnyPlace, AnyPlace])[] {
    const places = this.#places();
    return places.flatMap((first) =>
      places
        .filter((second) => second !== first || places.length === 1)
        .map((second) => [first, second] as const),
    );
  }

  add(program: Program, pauseMs: number): void {
    const at = this.counts.push(0) - 1;
    let turn = at;
    this.#seen.repeat(pauseMs, async () => {
      if (this.isPaused) return;
      const { pairs } = this;
      if (await program.round(...must(pairs[turn++ % pairs.length])))
        this.counts[at] = must(this.counts[at]) + 1;
    });
  }
}
