import type { FleetAnswer } from '../../../test/support/fleet-client.ts';
import { until } from '../../../test/support/until.ts';
import type { Observations, Place } from './observations.ts';

const ttlMs = 15_000;

/**
 * Contends for a lock as Patroni does: it renews its session, reads the key, and takes it if it is free. It believes that
 * it holds the lock until it hears otherwise, or for one TTL after its last good round began.
 */
class Contender {
  /** 0 while it does not hold the lock. */
  believesUntilMs = 0;
  readonly #seen: Observations;
  readonly #place: Place;
  readonly #key: string;
  #session: string | undefined;

  constructor(seen: Observations, place: Place, key: string) {
    this.#seen = seen;
    this.#place = place;
    this.#key = key;
  }

  get believes(): boolean {
    return this.believesUntilMs > performance.now();
  }

  async round(): Promise<void> {
    const beganMs = performance.now();
    // On a host the session also depends on the node's health. Elsewhere that node would be a server.
    const checks = this.#place.kind === 'host' ? {} : { Checks: [], NodeChecks: [] };
    const request = JSON.stringify({ TTL: `${ttlMs / 1000}s`, ...checks });
    const session = (this.#session ??= bodyOf(await this.#ask('PUT', 'session/create', request))?.ID);
    if (session === undefined) return;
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
    if (holder !== session) this.believesUntilMs = 0;
    const taken = holder === undefined && (await this.#ask('PUT', `kv/${this.#key}?acquire=${session}`));
    if (holder === session || (taken && taken.text.trim() === 'true')) this.believesUntilMs = beganMs + ttlMs;
  }

  #ask(method: string, path: string, body?: string): Promise<FleetAnswer | undefined> {
    return this.#seen.ask(this.#place, method, path, body);
  }
}

/** Has a client at `place` take a lock, and one at `rivalPlace` wait for it. Resolves when the lock is held. */
export async function holdLock(seen: Observations, place: Place, rivalPlace: Place): Promise<void> {
  const key = `${place.region}/locks/${place.name}`;
  const holder = new Contender(seen, place, key);
  const rival = new Contender(seen, rivalPlace, key);
  seen.repeat(1500, () => holder.round());
  await until(() => holder.believes);
  seen.repeat(2000, () => rival.round());
  let [isLost, isDoubled] = [false, false];
  seen.repeat(20, () => {
    if (!isLost && !holder.believes) {
      isLost = true;
      const why = holder.believesUntilMs === 0 ? 'it was taken away' : 'no renewal for a TTL';
      if (seen.isHealthy(place)) seen.lostLocks.push(`${key}: ${why}`);
    }
    if (!isDoubled && holder.believes && rival.believes) {
      isDoubled = true;
      seen.doubledLocks.push(key);
    }
  });
}

/** The body of a created session, or the entry of a key. */
function bodyOf(response: FleetAnswer | undefined): { ID?: string; Session?: string } | undefined {
  return response?.status === 200 ? [JSON.parse(response.text) as object].flat()[0] : undefined;
}
