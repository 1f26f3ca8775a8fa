import { must } from '../../../src/kernel/assert.ts';
import { until } from '../../../test/support/until.ts';
import type { Observations, Place } from '../clients/observations.ts';

const prefix = 'eu/semaphore';
const limit = 2;

interface Entry {
  readonly Key: string;
  readonly Session?: string;
  readonly Value: string | null;
  readonly ModifyIndex: number;
}

/** One contender of Consul's recipe: it locks a key of its own, and enters the list of holders by compare-and-set. */
class Contender {
  holds = false;
  isResting = false;
  session: string | undefined;
  readonly #seen: Observations;
  readonly #place: Place;

  constructor(seen: Observations, place: Place) {
    this.#seen = seen;
    this.#place = place;
  }

  async round(): Promise<void> {
    const ask = (method: string, path: string, body?: object): ReturnType<Observations['ask']> =>
      this.#seen.ask(this.#place, method, path, body && JSON.stringify(body));
    if (this.isResting) {
      this.holds = false;
      if (this.session !== undefined && (await ask('PUT', `session/destroy/${this.session}`)))
        this.session = undefined;
      return;
    }
    const checks = this.#place.kind === 'host' ? {} : { Checks: [], NodeChecks: [] };
    const created =
      this.session === undefined &&
      (await ask('PUT', 'session/create', { Name: 'semaphore', TTL: '15s', Behavior: 'delete', ...checks }));
    const session = (this.session ??= created ? (JSON.parse(created.text) as { ID: string }).ID : undefined);
    if (session === undefined) return;
    if ((await ask('PUT', `session/renew/${session}`))?.status === 404)
      return this.#lose('its session has ended');
    const read = await ask('GET', `kv/${prefix}/?recurse&consistent`);
    if (read === undefined) return;
    const entries = read.status === 200 ? (JSON.parse(read.text) as readonly Entry[]) : [];
    const alive = new Set(entries.map(({ Session }) => Session));
    if (!alive.has(session)) {
      if (this.holds) this.#lose('its own key has another holder');
      else await ask('PUT', `kv/${prefix}/${session}?acquire=${session}`);
      return;
    }
    const list = entries.find(({ Key }) => Key === `${prefix}/.lock`);
    const holders = (JSON.parse(atob(list?.Value ?? btoa('[]'))) as readonly string[]).filter((each) =>
      alive.has(each),
    );
    if (holders.includes(session)) this.holds = true;
    else if (this.holds) this.#lose('it was taken off the list');
    else if (holders.length < limit)
      await ask('PUT', `kv/${prefix}/.lock?cas=${list?.ModifyIndex ?? 0}`, [...holders, session]);
  }

  #lose(why: string): void {
    if (this.holds) this.#seen.lostLocks.push(`${prefix} at ${this.#place.name}: ${why}`);
    this.holds = false;
    this.session = undefined;
  }
}

/** A semaphore of two, with a contender at each place. */
export class Semaphore {
  readonly #contenders: ReadonlyMap<string, Contender>;

  constructor(seen: Observations, places: readonly Place[]) {
    this.#contenders = new Map(places.map((place) => [place.name, new Contender(seen, place)]));
    for (const contender of this.#contenders.values()) seen.repeat(1500, () => contender.round());
    seen.repeat(50, () => {
      if (this.holders > limit && !seen.doubledLocks.includes(prefix)) seen.doubledLocks.push(prefix);
    });
  }

  get holders(): number {
    return [...this.#contenders.values()].filter(({ holds }) => holds).length;
  }

  get isFull(): boolean {
    return this.holders === limit;
  }

  /** The contender of a place gives up its slot and its key, and contends again after the work. */
  async without<T>(name: string, work: () => Promise<T>): Promise<T> {
    const contender = must(this.#contenders.get(name));
    contender.isResting = true;
    await until(() => contender.session === undefined);
    return work().finally(() => (contender.isResting = false));
  }
}
