import type { Method } from '../../../compat/wire/http.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { SimGateway } from './gateway.ts';
import type { Rng } from './rng.ts';
import { prefix, type Scene } from './scene.ts';
import type { HttpAnswer } from './sim-http.ts';

export interface Traffic {
  readonly seconds: number;
  /** By gateway. */
  readonly readsPerSecond: readonly number[];
  /** The share of reads that ask for the busy name. */
  readonly busyShare: number;
  /** Left out: names are written only by `write`. */
  readonly busyEveryMs?: number;
  /** The gateways among which a balancer spreads the writes. Left out: the first. */
  readonly writesAt?: readonly number[];
  /** Writers go to Consul directly. */
  readonly bypasses?: boolean;
  readonly of?: 'keys' | 'lists' | 'services';
}

const names = ['busy', 'quiet-a', 'quiet-b', 'quiet-c'];

/** Clients that note what they write and see. Each name has one writer, which counts upward, and a watcher at each gateway. */
export class ReadLedger {
  readonly #scene: Scene;
  readonly #rng: Rng;
  readonly #traffic: Traffic;
  readonly #writes: { name: string; value: number; ackMs: number; gateway: string }[] = [];
  readonly #reads: { name: string; value: number; atMs: number; endMs: number; gateway: string }[] = [];
  readonly #wakes: { name: string; value: number; atMs: number; gateway: string }[] = [];
  #isOver = false;

  constructor(scene: Scene, rng: Rng, traffic: Traffic) {
    this.#scene = scene;
    this.#rng = rng;
    this.#traffic = traffic;
  }

  /** For each read, how long before it the first write was made that it lacked; else 0. */
  get staleness(): readonly number[] {
    const made = this.#made;
    return this.#reads.map(({ name, value, atMs }) => {
      const lacked = made.find((write) => write.name === name && write.value > value);
      return Math.max(0, atMs - (lacked?.madeMs ?? atMs));
    });
  }

  /** For each write, how long after it was made the watcher at this gateway had it. */
  arrivals(gateway: string): readonly number[] {
    return this.#made.map(({ name, value, madeMs, ackMs }) => {
      const wake = this.#wakes.find(
        (each) => each.gateway === gateway && each.name === name && each.value >= value,
      );
      // The owner has a write before any other gateway, even if another watcher wakes first.
      return Math.max(0, must(wake).atMs - (gateway === this.#scene.owner.name ? ackMs : madeMs));
    });
  }

  /** A watcher may have a write while its response is still on the way back through the gateway that forwarded it. */
  get #made(): readonly { name: string; value: number; madeMs: number; ackMs: number }[] {
    return this.#writes.map(({ name, value, ackMs }) => {
      const seen = this.#wakes.find((each) => each.name === name && each.value >= value);
      return { name, value, ackMs, madeMs: Math.min(ackMs, seen?.atMs ?? ackMs) };
    });
  }

  /** The share of reads that asked for a name. */
  shareOf(name: string): number {
    return this.#reads.filter((read) => read.name === name).length / this.#reads.length;
  }

  /** The reads that lacked a write, or a value of an earlier read, which had passed the same gateway. */
  get brokenSessions(): { readonly ownWrites: number; readonly olderValues: number } {
    const lacking = (
      earlier: readonly { name: string; value: number; endMs: number; gateway: string }[],
    ): number =>
      this.#reads.filter(({ name, value, atMs, gateway }) =>
        earlier.some(
          (each) => each.endMs < atMs && each.value > value && each.name === name && each.gateway === gateway,
        ),
      ).length;
    const writes = this.#writes.map((each) => ({ ...each, endMs: each.ackMs }));
    return { ownWrites: lacking(writes), olderValues: lacking(this.#reads) };
  }

  /** `meanwhile` runs beside the clients. */
  async run(meanwhile?: (ledger: this) => Promise<unknown>): Promise<this> {
    const { fleet, pass } = this.#scene;
    const { seconds, readsPerSecond, busyShare, busyEveryMs } = this.#traffic;
    const endMs = fleet.nowMs + seconds * 1000;
    // Each client has its own random numbers, so that a change of the gateways' timing leaves the traffic much the same.
    const repeat = (rng: Rng, everyMs: number, act: (next: () => void) => void): void =>
      fleet.queue.after(rng.exponential(everyMs), () => {
        if (fleet.nowMs < endMs) act(() => repeat(rng, everyMs, act));
      });
    if (busyEveryMs !== undefined)
      for (const name of names)
        repeat(this.#rng.split(name), name === 'busy' ? busyEveryMs : 20_000, (next) =>
          this.write(name, next),
        );
    for (const [at, gateway] of fleet.gateways.entries()) {
      for (const name of names) this.#watch(gateway, name, '0');
      const rng = this.#rng.split(gateway.name);
      repeat(rng, 1000 / must(readsPerSecond[at]), (next) => {
        const [name, atMs] = [rng.chance(busyShare) ? 'busy' : rng.pick(names.slice(1)), fleet.nowMs];
        this.#read(gateway, name, '', (value) =>
          this.#reads.push({ name, value, atMs, endMs: fleet.nowMs, gateway: gateway.name }),
        );
        next();
      });
    }
    await meanwhile?.(this);
    await pass(endMs - fleet.nowMs + 6000);
    this.#isOver = true;
    return this;
  }

  write(name: string, done = (): void => {}): void {
    const { fleet } = this.#scene;
    const { writesAt = [0], bypasses = false } = this.#traffic;
    const at = must(fleet.gateways[must(writesAt[this.#writes.length % writesAt.length])]);
    const value = Math.round(fleet.nowMs * 1000);
    const Service = { Service: name, Meta: { Flags: `${value}` } };
    const [url, body] =
      this.#traffic.of === 'services'
        ? ['/v1/catalog/register', JSON.stringify({ Node: `host-${name}`, Address: '192.0.2.1', Service })]
        : [`/v1/kv/${prefix}${name}/key?flags=${value}`, 'x'];
    const acknowledged = (): void => {
      this.#writes.push({ name, value, ackMs: fleet.nowMs, gateway: bypasses ? '' : at.name });
      done();
    };
    if (!bypasses) return this.#send(at, 'PUT', url, body, acknowledged);
    fleet.migration.source.ask('PUT', url, body);
    return acknowledged();
  }

  #watch(gateway: SimGateway, name: string, index: string): void {
    this.#read(gateway, name, `&index=${index}&wait=20s`, (value, { headers }) => {
      if (this.#isOver) return;
      const { nowMs } = this.#scene.fleet;
      const seen = { name, value, atMs: nowMs, endMs: nowMs, gateway: gateway.name };
      this.#reads.push(seen);
      this.#wakes.push(seen);
      this.#watch(gateway, name, must(headers['x-consul-index']));
    });
  }

  #read(
    gateway: SimGateway,
    name: string,
    more: string,
    done: (value: number, answer: HttpAnswer) => void,
  ): void {
    const url = {
      keys: `/v1/kv/${prefix}${name}/key?stale`,
      lists: `/v1/kv/${prefix}${name}/?recurse&stale`,
      services: `/v1/health/service/${name}?passing`,
    }[this.#traffic.of ?? 'keys'];
    this.#send(gateway, 'GET', url + more, undefined, (answer) =>
      done(Number(/"Flags":"?(\d+)/.exec(answer.text)?.[1] ?? 0), answer),
    );
  }

  #send(
    at: SimGateway,
    method: Method,
    url: string,
    body: string | undefined,
    done: (answer: HttpAnswer) => void,
  ): void {
    must(this.#scene.fleet.migration.process(at)).request(method, url, body, (answer) => {
      if (answer.status !== 200 && answer.status !== 404)
        throw new Error(`${url}: ${answer.status} ${answer.text}`);
      done(answer);
    });
  }
}
