import { setTimeout as sleep } from 'node:timers/promises';
import type { Rng } from '../../sim/lib/rng.ts';
import type { FleetAnswer } from '../../support/fleet-client.ts';
import type { Testbed } from './testbed.ts';

const thinkMs = 40;
const patienceMs = 15_000;

/**
 * Clients that compete for two locks through all gateways. One lock changes hands all the time, and the first holder of the
 * other one keeps it. A client counts as a holder from the answer `true` until it sends its release.
 */
export class LockClients {
  /** How often a lock was granted. */
  granted = 0;
  readonly #testbed: Testbed;
  readonly #passed: string;
  readonly #kept: string;
  /** Sessions, by the key that they hold. */
  readonly #holders = new Map<string, string>();
  readonly #loops: Promise<void>[] = [];
  #isRunning = true;

  constructor(testbed: Testbed, prefix: string) {
    this.#testbed = testbed;
    this.#passed = `${prefix}lock/passed`;
    this.#kept = `${prefix}lock/kept`;
  }

  async start(count: number): Promise<void> {
    const rng = this.#testbed.rng.split('locks');
    const keeper = await this.#newSession(rng);
    await this.#testbed.until(
      'a lock is taken for good',
      async () => (await this.#acquire(rng, this.#kept, keeper)) === true,
    );
    for (let n = 0; n < count; n++) this.#loops.push(this.#work(rng.split(`client ${n}`)));
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
  }

  async #work(rng: Rng): Promise<void> {
    while (this.#isRunning) {
      const session = await this.#newSession(rng);
      while (this.#isRunning && (await this.#compete(rng, session)));
      // A request without an answer may still be carried out at any time, so its session is not used again.
      await this.#insist(rng, `/v1/session/destroy/${session}`);
    }
  }

  /** Answers whether all outcomes are known. */
  async #compete(rng: Rng, session: string): Promise<boolean> {
    await sleep(rng.exponential(thinkMs));
    const key = rng.chance(0.25) ? this.#kept : this.#passed;
    const isGranted = await this.#acquire(rng, key, session);
    if (isGranted !== true) return isGranted === false;
    await sleep(rng.exponential(2 * thinkMs));
    this.#holders.delete(key);
    const answer = await this.#put(rng, `/v1/kv/${key}?release=${session}`);
    if (answer?.text.trim() === 'false') this.#testbed.record.problem(`${session} has lost ${key}`);
    return answer !== undefined;
  }

  /** Undefined: the outcome is not known. */
  async #acquire(rng: Rng, key: string, session: string): Promise<boolean | undefined> {
    const answer = await this.#put(rng, `/v1/kv/${key}?acquire=${session}`, session);
    if (answer === undefined) return undefined;
    if (answer.text.trim() !== 'true') return false;
    const holder = this.#holders.get(key);
    if (holder !== undefined) this.#testbed.record.problem(`${session} got ${key}, which ${holder} holds`);
    this.#holders.set(key, session);
    this.granted += 1;
    return true;
  }

  async #newSession(rng: Rng): Promise<string> {
    const body = JSON.stringify({ LockDelay: '0s', Checks: [], NodeChecks: [] });
    const answer = await this.#insist(rng, '/v1/session/create', body);
    return answer === undefined ? '' : (JSON.parse(answer.text) as { ID: string }).ID;
  }

  /** Sends a request until it succeeds, or the clients are stopped. */
  async #insist(rng: Rng, path: string, body?: string): Promise<FleetAnswer | undefined> {
    for (;;) {
      const answer = await this.#put(rng, path, body);
      if (answer !== undefined || !this.#isRunning) return answer;
      await sleep(thinkMs);
    }
  }

  /** Undefined: the request failed. */
  async #put(rng: Rng, path: string, body = ''): Promise<FleetAnswer | undefined> {
    const gateway = rng.pick(this.#testbed.aliveGateways);
    const answer = await gateway.put(path, body, AbortSignal.timeout(patienceMs)).catch(() => undefined);
    return answer?.status === 200 ? answer : undefined;
  }
}
