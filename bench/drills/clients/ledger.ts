import type { Member, Observations, Place } from './observations.ts';

/** Writers of keys that are written once, and the list of what was acknowledged to them. */
export class Ledger {
  readonly #seen: Observations;
  readonly #acknowledged = new Map<string, string>();
  readonly #writers: { readonly place: Place; readonly times: number[] }[] = [];
  readonly #writeEveryMs: number;
  readonly #readsPerWrite: number;

  constructor(seen: Observations, writeEveryMs = 250, readsPerWrite = 0.25) {
    this.#seen = seen;
    this.#writeEveryMs = writeEveryMs;
    this.#readsPerWrite = readsPerWrite;
  }

  /** It starts each write on time, also while earlier ones wait. Then it reads its own write. */
  addWriter(place: Place, prefix: string, query = ''): void {
    const times: number[] = [];
    this.#writers.push({ place, times });
    let readsDue = 0;
    const write = async (n: number): Promise<void> => {
      const key = `${prefix}/ledger/${place.name}/${n}`;
      if ((await this.#seen.ask(place, 'PUT', `kv/${key}?${query}`, key))?.text.trim() !== 'true') return;
      times.push(performance.now());
      this.note(key, key);
      // A load balancer's next server may lack a write to another region, and so may a host's while that region is cut off.
      if (prefix !== place.region) return;
      for (readsDue += this.#readsPerWrite; readsDue >= 1;) {
        readsDue -= 1;
        const read = await this.#seen.ask(place, 'GET', `kv/${key}?raw&${query}`);
        if (read !== undefined && read.text !== key) this.#seen.missed(place, `its own write ${key}`, read);
      }
    };
    let count = 0;
    this.#seen.repeat(this.#writeEveryMs, () => this.#seen.track(write(count++)));
  }

  /** Notes an acknowledged write that no writer made. */
  note(key: string, value: string): void {
    this.#acknowledged.set(key, value);
  }

  /** Returns a function that forgets the writes which were acknowledged since this call. */
  mark(): () => void {
    const { size } = this.#acknowledged;
    return () => [...this.#acknowledged.keys()].slice(size).forEach((key) => this.#acknowledged.delete(key));
  }

  /** Whether each writer has had a write acknowledged since then, but for those at machines that are gone. */
  allWroteSince(sinceMs: number, present: readonly Member[]): boolean {
    return this.#writers.every(
      ({ place: { machine }, times }) =>
        (machine !== undefined && !present.includes(machine)) || (times.at(-1) ?? 0) > sinceMs,
    );
  }

  /** The longest time without an acknowledged write, of any writer at a healthy place of this kind. */
  longestPauseMs(kind: Place['kind'], fromMs: number, toMs: number): number | undefined {
    const pauses = this.#writers
      .filter(({ place }) => place.kind === kind && this.#seen.isHealthy(place))
      .flatMap(({ times }) => {
        const marks = [fromMs, ...times.filter((ms) => ms > fromMs && ms < toMs), toMs];
        return marks.slice(1).map((ms, i) => ms - (marks[i] ?? ms));
      });
    return pauses.length === 0 ? undefined : Math.max(...pauses);
  }

  /** The acknowledged keys below the prefix that the server's own copy lacks, or has with another value. */
  async missingAt(server: Pick<Member, 'api'>, prefix: string): Promise<readonly string[]> {
    const stored = await server.api.keys(`${prefix}/ledger/`, 'recurse&stale');
    return [...this.#acknowledged]
      .filter(([key, value]) => key.startsWith(prefix) && stored.get(key)?.value !== value)
      .map(([key]) => key);
  }
}
