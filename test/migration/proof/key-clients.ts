import type { FleetAnswer, FleetClient } from '../../support/fleet-client.ts';
import type { Rng } from '../../sim/lib/rng.ts';
import { WriteRecord } from './write-record.ts';

export interface KeyClientsOptions {
  /** The gateways and servers to which clients may send requests about a prefix now. */
  readonly endpoints: (prefix: string) => readonly Endpoint[];
  /** Whether Consul serves this read. Just after an election only its consistent reads show every write. */
  readonly isReadAtConsul?: (endpoint: string, key: string) => boolean;
  readonly record: WriteRecord;
  readonly rng: Rng;
  /** The prefixes that clients write below; each ends with a slash. */
  readonly prefixes: readonly string[];
  readonly count: number;
  /** The mean pause between two requests of a client. */
  readonly thinkMs: number;
  /** How long a client waits for an answer: after that it does not know the outcome. */
  readonly patienceMs: number;
  /** A client reads a key consistently before it writes it, so that no write hides the loss of the one before. */
  readonly readsBeforeWrites?: boolean;
}

export interface Endpoint {
  readonly name: string;
  readonly client: FleetClient;
}

/** What clients do, and how often. */
const mix = [
  [10, 'put'],
  [3, 'remove'],
  [4, 'count'],
  [3, 'group'],
  [4, 'check'],
] as const;

const keysPerClient = 8;

/**
 * Clients of Consul's HTTP API that go on working while their keys are moved. Each key has one client that writes it, and each
 * value is written once. What clients were told is recorded.
 */
export class KeyClients {
  readonly counts = new Map<string, number>();
  readonly #options: KeyClientsOptions;
  readonly #loops: Promise<void>[] = [];
  #running = true;
  #values = 0;
  #paused: Promise<void> | undefined;
  #resume: () => void = () => {};
  readonly #busy = new Map<string, number>();
  #onIdle: () => void = () => {};

  constructor(options: KeyClientsOptions) {
    this.#options = options;
  }

  start(): void {
    for (let n = 0; n < this.#options.count; n++) {
      this.#loops.push(this.#work(n, this.#options.rng.split(`client ${n}`)));
    }
  }

  /** Resolves once no request is under way. The clients wait until `resume`. */
  async pause(): Promise<void> {
    this.#paused ??= new Promise((resolve) => {
      this.#resume = resolve;
    });
    await this.untilIdle(() => true);
  }

  resume(): void {
    this.#resume();
    this.#paused = undefined;
  }

  /** Resolves once no request is under way at the endpoints of these names. */
  async untilIdle(isOne: (endpoint: string) => boolean): Promise<void> {
    while ([...this.#busy].some(([endpoint, count]) => count > 0 && isOne(endpoint))) {
      await new Promise<void>((resolve) => {
        const before = this.#onIdle;
        this.#onIdle = () => {
          before();
          resolve();
        };
      });
    }
  }

  async stop(): Promise<void> {
    this.#running = false;
    this.resume();
    await Promise.all(this.#loops);
  }

  get summary(): string {
    return [...this.counts]
      .toSorted()
      .map(([what, count]) => `${what} ${count}`)
      .join(', ');
  }

  async #work(n: number, rng: Rng): Promise<void> {
    const generation = new Map<string, number>();
    while (this.#running) {
      await new Promise((resolve) => setTimeout(resolve, rng.exponential(this.#options.thinkMs)));
      if (this.#paused !== undefined) {
        await this.#paused;
        continue;
      }
      const prefix = rng.pick(this.#options.prefixes);
      const endpoint = rng.pick(this.#options.endpoints(prefix));
      const what = rng.weighted(mix);
      const slot = `${prefix}own/${n}/${rng.below(keysPerClient)}`;
      // A write without an answer may still happen at any time: its key is not written again.
      const key = `${slot}.${generation.get(slot) ?? 0}`;
      this.#busy.set(endpoint.name, (this.#busy.get(endpoint.name) ?? 0) + 1);
      const known = await this.#act(what, endpoint, prefix, key, rng);
      this.#busy.set(endpoint.name, (this.#busy.get(endpoint.name) ?? 0) - 1);
      const told = this.#onIdle;
      this.#onIdle = () => {};
      told();
      if (!known && (what === 'put' || what === 'remove')) {
        generation.set(slot, (generation.get(slot) ?? 0) + 1);
      }
      const name = known ? what : `${what}?`;
      this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
    }
  }

  /** Answers whether the outcome is known. */
  #act(
    what: (typeof mix)[number][1],
    endpoint: Endpoint,
    prefix: string,
    key: string,
    rng: Rng,
  ): Promise<boolean> | boolean {
    switch (what) {
      case 'put':
        return this.#write(endpoint, key, `${endpoint.name}:${++this.#values}`);
      case 'remove':
        return this.#write(endpoint, key, null);
      case 'count':
        return this.#count(endpoint, `${prefix}count/${rng.below(2)}`);
      case 'group':
        return this.#group(endpoint, `${prefix}group/${rng.below(3)}/`);
      case 'check':
        return this.#checkGroup(endpoint, `${prefix}group/${rng.below(3)}/`);
    }
  }

  async #ask(
    endpoint: Endpoint,
    method: string,
    path: string,
    body?: string,
  ): Promise<FleetAnswer | undefined> {
    const signal = AbortSignal.timeout(this.#options.patienceMs);
    return endpoint.client.ask(method, path, body, signal).catch(() => undefined);
  }

  async #write(endpoint: Endpoint, key: string, value: string | null): Promise<boolean> {
    const { record } = this.#options;
    if (this.#options.readsBeforeWrites === true) {
      const read = await this.#ask(endpoint, 'GET', `/v1/kv/${key}?raw&consistent`);
      if (read === undefined || ![200, 404].includes(read.status)) return false;
      record.read(endpoint.name, key, read.status === 404 ? null : read.text);
    }
    const entry = record.begin(key, value);
    const answer = await this.#ask(endpoint, value === null ? 'DELETE' : 'PUT', `/v1/kv/${key}`, value ?? '');
    if (answer?.status === 200 && answer.text === 'true') {
      return entry.acknowledged() && (await this.#readBack(endpoint, key, value));
    }
    // After a refusal nothing was written. After an error that is not known.
    if (answer !== undefined && answer.status >= 400 && answer.status < 500) {
      entry.refused();
      return true;
    }
    entry.unknown();
    return false;
  }

  /** Checks that a client reads its own write at the endpoint where it was made. */
  async #readBack(endpoint: Endpoint, key: string, value: string | null): Promise<boolean> {
    const { record, isReadAtConsul } = this.#options;
    const began = record.restores;
    const mode = isReadAtConsul?.(endpoint.name, key) === true ? '&consistent' : '';
    const answer = await this.#ask(endpoint, 'GET', `/v1/kv/${key}?raw${mode}`);
    if (began % 2 === 1 || began !== record.restores) return true;
    if (answer === undefined || ![200, 404].includes(answer.status)) return true;
    const seen = answer.status === 404 ? null : answer.text;
    if (seen !== value) {
      record.problem(`${endpoint.name} acknowledged ${key} = ${value}, and then showed ${seen}`);
    }
    return true;
  }

  /** Increments a counter by CAS, from a consistent read. */
  async #count(endpoint: Endpoint, key: string): Promise<boolean> {
    const read = await this.#ask(endpoint, 'GET', `/v1/kv/${key}?consistent`);
    if (read === undefined || ![200, 404].includes(read.status)) return false;
    const [held] =
      read.status === 404 ? [] : (JSON.parse(read.text) as { Value: string; ModifyIndex: number }[]);
    const next = (held === undefined ? 0 : Number(Buffer.from(held.Value, 'base64').toString())) + 1;
    const attempt = this.#options.record.increment(key, next);
    const answer = await this.#ask(
      endpoint,
      'PUT',
      `/v1/kv/${key}?cas=${held?.ModifyIndex ?? 0}`,
      String(next),
    );
    if (answer?.status === 200) attempt(answer.text === 'true' ? 'applied' : 'not-applied');
    else attempt('unknown');
    return answer?.status === 200;
  }

  /** Sets three keys to the same value, in one transaction. */
  async #group(endpoint: Endpoint, prefix: string): Promise<boolean> {
    const value = Buffer.from(`${++this.#values}`).toString('base64');
    const ops = ['a', 'b', 'c'].map((name) => ({
      KV: { Verb: 'set', Key: `${prefix}${name}`, Value: value },
    }));
    const answer = await this.#ask(endpoint, 'PUT', '/v1/txn', JSON.stringify(ops));
    return answer?.status === 200;
  }

  async #checkGroup(endpoint: Endpoint, prefix: string): Promise<boolean> {
    const answer = await this.#ask(endpoint, 'GET', `/v1/kv/${prefix}?recurse`);
    if (answer?.status !== 200) return answer?.status === 404;
    const values = new Set((JSON.parse(answer.text) as { Value: string }[]).map(({ Value }) => Value));
    if (values.size > 1)
      this.#options.record.problem(`${endpoint.name} shows ${prefix} torn: ${answer.text}`);
    return true;
  }
}
