import { must } from '../../../src/kernel/assert.ts';
import { until } from '../../../test/support/until.ts';
import { History } from './history.ts';
import type { Observations, Place } from './observations.ts';
import { programsOfKeys, Rounds } from './programs.ts';
import { Revocations } from './revocations.ts';

/** Programs in the region eu that share keys, locks and tokens, and rely on default reads as they can with Consul. */
export class SharedKeys {
  readonly history: History;
  readonly #seen: Observations;
  readonly #places: () => readonly Place[];
  readonly #rounds: Rounds;

  /** `places`: all in eu. */
  constructor(seen: Observations, places: () => readonly Place[]) {
    this.#seen = seen;
    this.#places = places;
    this.#rounds = new Rounds(seen, places);
    this.history = new History(seen, places, () => !this.#rounds.isPaused);
  }

  /**
   * All sessions belong to the node of `home`. They have neither TTL nor checks, so that no fault ends them. `managementToken` is
   * left out where there are no ACLs.
   */
  async start(home: Place, thinkMs: number, managementToken?: string): Promise<void> {
    const [seen, rounds] = [this.#seen, this.#rounds];
    const session = async (): Promise<string> =>
      (await home.client.json<{ ID: string }>('/v1/session/create', { Checks: [], NodeChecks: [] })).ID;
    for (const name of ['a', 'b', 'c']) this.history.addClient(name, await session(), thinkMs);
    for (const program of programsOfKeys(seen, 'eu/', [await session(), await session()]))
      rounds.add(program, 4 * thinkMs);
    if (managementToken !== undefined)
      rounds.add(await Revocations.start(seen, this.#places, home, managementToken), 4 * thinkMs);
    if (!rounds.isPaused) await this.untilRounds(1);
  }

  /** Waits until each program has completed so many further rounds. By default that is one for each pair of places. */
  untilRounds(count = this.#rounds.pairs.length): Promise<void> {
    const { counts } = this.#rounds;
    const goals = counts.map((rounds) => rounds + count);
    return until(() => counts.every((rounds, at) => rounds >= must(goals[at])));
  }

  /** Until `resume`, only the clients of the history go on, and only with `?consistent` reads. */
  pause(): void {
    this.#rounds.isPaused = true;
  }

  resume(): void {
    this.#rounds.isPaused = false;
  }
}
