import type { AnyPlace, Observations } from './observations.ts';

/** Two jobs contend for a lock, and under it add 1 to a key with a plain read and a plain write. */
export class LockedCounter {
  readonly #seen: Observations;
  readonly #prefix: string;
  readonly #sessions: readonly [string, string];
  /** A write without a response may take effect at any later time, so the jobs then take new keys. */
  #generation = 0;
  #value = 0;

  /** No fault may end the sessions. */
  constructor(seen: Observations, prefix: string, sessions: readonly [string, string]) {
    this.#seen = seen;
    this.#prefix = prefix;
    this.#sessions = sessions;
  }

  /** Runs one job at each place. Returns whether all their requests got a response. */
  async round(first: AnyPlace, second: AnyPlace): Promise<boolean> {
    const seen = this.#seen;
    const folder = `${this.#prefix}invoices/${this.#generation}`;
    const [key, lock] = [`${folder}/number`, `${folder}/lock`];
    let isHeld = false;
    let hasFailed = false;
    const job = async (place: AnyPlace, session: string): Promise<boolean> => {
      for (; ; await seen.sleep(50)) {
        const isGranted = await seen.write(place, 'PUT', `kv/${lock}?acquire=${session}`);
        if (isGranted === undefined || hasFailed || seen.signal.aborted) return false;
        if (isGranted) break;
      }
      if (isHeld) seen.doubledLocks.push(lock);
      isHeld = true;
      const read = await seen.ask(place, 'GET', `kv/${key}?raw`);
      if (read === undefined) return false;
      const value = Number(read.text);
      if (value !== this.#value)
        seen.missed(place, `the value ${this.#value} of ${key} under its lock`, read);
      if ((await seen.write(place, 'PUT', `kv/${key}`, String(value + 1))) !== true) return false;
      this.#value = value + 1;
      isHeld = false;
      const isReleased = await seen.write(place, 'PUT', `kv/${lock}?release=${session}`);
      if (isReleased === false) seen.lostLocks.push(`${lock}: it was taken away`);
      return isReleased === true;
    };
    await Promise.all(
      [job(first, this.#sessions[0]), job(second, this.#sessions[1])].map(async (each) => {
        if (!(await each)) hasFailed = true;
      }),
    );
    if (hasFailed) [this.#generation, this.#value] = [this.#generation + 1, 0];
    return !hasFailed;
  }
}
