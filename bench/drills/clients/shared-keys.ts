import { must } from '../../../src/kernel/assert.ts';
import { until } from '../../../test/support/until.ts';
import { History } from './history.ts';
import { LockedCounter } from './locked-counter.ts';
import type { Observations, Place } from './observations.ts';
import { Queue } from './queue.ts';
import { replacedList, singleKey, Watched } from './watched.ts';

interface Program {
  /** Returns whether all its requests got a response. */
  round(first: Place, second: Place): Promise<boolean>;
}

/**
 * Programs in the region eu that share keys and locks, and rely on default reads as they can with Consul. Each round runs at the
 * next pair of places. So during a migration, hosts that are not swapped work with clients of the gateways.
 */
export class SharedKeys {
  readonly history: History;
  readonly #seen: Observations;
  readonly #places: () => readonly Place[];
  /** How many rounds each program has completed. */
  readonly #rounds: number[] = [];
  #isStopped = false;

  /** `places`: all in eu. */
  constructor(seen: Observations, places: () => readonly Place[]) {
    this.#seen = seen;
    this.#places = places;
    this.history = new History(seen, places);
  }

  /** All sessions belong to the node of `home`. They have neither TTL nor checks, so that no fault ends them. */
  async start(home: Place, thinkMs: number): Promise<void> {
    const seen = this.#seen;
    const session = async (): Promise<string> =>
      (await home.client.json<{ ID: string }>('/v1/session/create', { Checks: [], NodeChecks: [] })).ID;
    for (const name of ['a', 'b', 'c']) this.history.addClient(name, await session(), thinkMs);
    const programs = [
      new LockedCounter(seen, [await session(), await session()]),
      new Watched(seen, singleKey),
      new Watched(seen, replacedList),
      new Queue(seen),
    ];
    for (const program of programs) this.#repeat(program, 4 * thinkMs);
    await this.untilRounds(1);
  }

  /** Waits until each program has completed so many further rounds. By default that is one for each pair of places. */
  untilRounds(count = this.#pairs.length): Promise<void> {
    const goals = this.#rounds.map((rounds) => rounds + count);
    return until(() => this.#rounds.every((rounds, at) => rounds >= must(goals[at])));
  }

  /** Ends the programs before a backup is restored, which takes their keys back in time. */
  stop(): void {
    this.#isStopped = true;
  }

  get #pairs(): readonly (readonly [Place, Place])[] {
    const places = this.#places();
    return places.flatMap((first) =>
      places
        .filter((second) => second !== first || places.length === 1)
        .map((second) => [first, second] as const),
    );
  }

  #repeat(program: Program, pauseMs: number): void {
    const at = this.#rounds.push(0) - 1;
    let turn = at;
    this.#seen.repeat(pauseMs, async () => {
      if (this.#isStopped) return;
      const pairs = this.#pairs;
      if (await program.round(...must(pairs[turn++ % pairs.length])))
        this.#rounds[at] = must(this.#rounds[at]) + 1;
    });
  }
}
