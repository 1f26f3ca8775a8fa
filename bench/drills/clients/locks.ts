import type { FleetAnswer } from '../../../test/support/fleet-client.ts';
import { until } from '../../../test/support/until.ts';
import type { Observations, Place } from './observations.ts';

export const ttlMs = 15_000;
const lookEveryMs = 20;

/**
 * Contends for a lock as Patroni does: it renews its session, reads the key, and takes it if it is free. It believes that
 * it holds the lock until it hears otherwise, or for one TTL after it sent the renewal of its last good round.
 */
class Contender {
  /** 0 while it does not hold the lock. */
  believesUntilMs = 0;
  readonly #seen: Observations;
  readonly #place: Place;
  readonly #key: string;
  #session: string | undefined;
  #isYielding = false;

  constructor(seen: Observations, place: Place, key: string) {
    this.#seen = seen;
    this.#place = place;
    this.#key = key;
  }

  get believes(): boolean {
    return this.believesUntilMs > performance.now();
  }

  async round(): Promise<void> {
    // On a host the session also depends on the node's health. Elsewhere that node would be a server.
    const checks = this.#place.kind === 'host' ? {} : { Checks: [], NodeChecks: [] };
    const request = JSON.stringify({ Name: this.#place.name, TTL: `${ttlMs / 1000}s`, ...checks });
    const session = (this.#session ??= bodyOf(await this.#ask('PUT', 'session/create', request))?.ID);
    if (session === undefined) return;
    const sentMs = performance.now();
    const renewed = await this.#ask('PUT', `session/renew/${session}`);
    if (renewed === undefined) return;
    if (renewed.status === 404) {
      this.#session = undefined;
      this.believesUntilMs = 0;
      return;
    }
    const read = await this.#ask('GET', `kv/${this.#key}?consistent`);
    if (read === undefined) return;
    const holder = bodyOf(read)?.Session;
    if (holder !== session || this.#isYielding) this.believesUntilMs = 0;
    if (this.#isYielding) {
      if (holder === session) await this.#ask('PUT', `kv/${this.#key}?release=${session}`);
      return;
    }
    const taken = holder === undefined && (await this.#ask('PUT', `kv/${this.#key}?acquire=${session}`));
    if (holder === session || (taken && taken.text.trim() === 'true')) this.believesUntilMs = sentMs + ttlMs;
  }

  /** Releases the lock, and does not take it until the other contender has it. */
  async yieldTo(other: Contender): Promise<void> {
    this.#isYielding = true;
    await until(() => other.believes);
    this.#isYielding = false;
  }

  #ask(method: string, path: string, body?: string): Promise<FleetAnswer | undefined> {
    return this.#seen.ask(this.#place, method, path, body);
  }
}

export interface HeldLock {
  readonly key: string;
  /** Hands the lock to the contender that waits, as `patronictl switchover` does. */
  switchOver(): Promise<void>;
}

/** Has a client at `place` take a lock, and one at `rivalPlace` wait for it. Resolves when the lock is held. */
export async function holdLock(seen: Observations, place: Place, rivalPlace: Place): Promise<HeldLock> {
  const key = `${place.region}/locks/${place.name}`;
  const [first, second] = [new Contender(seen, place, key), new Contender(seen, rivalPlace, key)];
  seen.repeat(1500, () => first.round());
  await until(() => first.believes);
  seen.repeat(2000, () => second.round());
  /** Undefined during a switchover, and after the lock was lost. */
  let holder: Contender | undefined = first;
  let bothSinceMs: number | undefined;
  seen.repeat(lookEveryMs, () => {
    if (holder?.believes === false) {
      const why = holder.believesUntilMs === 0 ? 'it was taken away' : 'no renewal for a TTL';
      if (seen.isHealthy(holder === first ? place : rivalPlace)) seen.lostLocks.push(`${key}: ${why}`);
      holder = undefined;
    }
    bothSinceMs = first.believes && second.believes ? (bothSinceMs ?? performance.now()) : undefined;
    if (bothSinceMs !== undefined) seen.overlapped(key, performance.now() - bothSinceMs + lookEveryMs, 0);
  });
  return {
    key,
    async switchOver() {
      const [from, to] = first.believes ? [first, second] : [second, first];
      holder = undefined;
      await from.yieldTo(to);
      holder = to;
    },
  };
}

/** The body of a created session, or the entry of a key. */
function bodyOf(response: FleetAnswer | undefined): { ID?: string; Session?: string } | undefined {
  return response?.status === 200 ? [JSON.parse(response.text) as object].flat()[0] : undefined;
}
