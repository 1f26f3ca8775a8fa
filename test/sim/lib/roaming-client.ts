import type { Method } from '../../../compat/wire/http.ts';
import { must } from '../../../src/kernel/assert.ts';
import { authorityOf, type Phase } from '../../../src/state/migration/phases.ts';
import type { Fleet } from './fleet.ts';
import type { SimGateway } from './gateway.ts';
import type { Rng } from './rng.ts';
import type { HttpAnswer } from './sim-http.ts';

type Request = readonly [method: Method, url: string, body?: string];

interface DataKind {
  readonly of: 'kv' | 'catalog';
  readonly write: (name: string, value: string) => Request;
  /** `written`: the response to the write. */
  readonly read: (name: string, written: string) => Request;
}

const put = (key: string, value: string): Request => ['PUT', `/v1/kv/${key}`, value];
const txn = (op: object): Request => ['PUT', '/v1/txn', JSON.stringify([op])];

export const dataKinds: Readonly<Record<string, DataKind>> = {
  key: { of: 'kv', write: put, read: (key) => ['GET', `/v1/kv/${key}`] },
  list: { of: 'kv', write: put, read: (key) => ['GET', `/v1/kv/${key}?recurse`] },
  'list-over-phases': { of: 'kv', write: put, read: (key) => ['GET', `/v1/kv/${key.slice(0, 1)}?recurse`] },
  transaction: {
    of: 'kv',
    write: (Key, value) => txn({ KV: { Verb: 'set', Key, Value: btoa(value) } }),
    read: (Key) => txn({ KV: { Verb: 'get', Key } }),
  },
  service: {
    of: 'catalog',
    write: (Node, value) => [
      'PUT',
      '/v1/catalog/register',
      JSON.stringify({ Node, Address: '192.0.2.7', Service: { Service: Node, Tags: [value] } }),
    ],
    read: (name) => ['GET', `/v1/health/service/${name}`],
  },
  query: {
    of: 'catalog',
    write: (_, Service) => ['POST', '/v1/query', JSON.stringify({ Name: Service, Service: { Service } })],
    read: (_, written) => ['GET', `/v1/query/${(JSON.parse(written) as { ID: string }).ID}`],
  },
};

/** A `?cas=` may return false if the server that showed the index is silent for this long (docs/development/indexes-and-locks.md). */
const silentMs = 2000;

/** The only writer of some data, behind a load balancer: each of its requests goes to another server than the last. */
export class RoamingClient {
  /** The phases in which it has read its own write. */
  readonly phases = new Set<string>();
  /** Requests that got an error. */
  readonly errors: string[] = [];
  /** When the last rollback or other step back ended. Infinity: one is under way. */
  steppedBackMs = -Infinity;
  readonly #fleet: Fleet;
  readonly #rng: Rng;
  readonly #what: string;
  readonly #kind: DataKind;
  readonly #prefix: string;
  #server: SimGateway;
  #writes = 0;

  constructor(fleet: Fleet, rng: Rng, what: string, prefix: string) {
    this.#fleet = fleet;
    this.#rng = rng;
    this.#what = what;
    this.#kind = must(dataKinds[what]);
    this.#prefix = prefix;
    this.#server = must(fleet.gateways[0]);
  }

  /** Goes on until the fleet is healed. */
  run(thinkMs: number): void {
    this.#fleet.queue.after(this.#rng.exponential(thinkMs), () => {
      if (!this.#fleet.isHealing) void this.#round().then(() => this.run(thinkMs));
    });
  }

  async #round(): Promise<void> {
    const { of, write, read } = this.#kind;
    // A write that got an error may still be applied, so its name is not used again.
    const name = `${of === 'kv' ? this.#prefix : ''}${this.#what}-${this.errors.length}`;
    const value = `${this.#what}-v${++this.#writes}`;
    const shows = ({ text }: HttpAnswer): boolean => text.includes(`"${of === 'kv' ? btoa(value) : value}"`);
    const written = await this.#send(write(name, value));
    if (written === undefined) return;
    const writtenMs = this.#fleet.nowMs;
    const request = read(name, written.text);
    if (this.#rng.chance(0.2)) return this.#checkAge(request, shows);
    const answer = await this.#send(request);
    if (answer === undefined) return;
    if (!shows(answer))
      return this.#problem(`missed its own write ${value}, acknowledged at ${writtenMs.toFixed(0)}`);
    this.phases.add(this.#phase);
    if (of === 'kv') await this.#swap(name, answer, writtenMs);
  }

  /** Once the gateways own the data, a copy that lacks a write is at least as old as that write. */
  async #checkAge([method, url, body]: Request, shows: (answer: HttpAnswer) => boolean): Promise<void> {
    const isOwned = (): boolean => authorityOf(this.#phase) === 'here';
    const wasOwned = this.#fleet.gateways.every((each) => authorityOf(this.#phaseAt(each)) === 'here');
    const answer = await this.#send([
      method,
      `${url}${url.includes('?') ? '&' : '?'}max_stale=1s`,
      body ?? '',
    ]);
    if (answer?.status !== 200 || !wasOwned || !isOwned()) return;
    const ageMs = Number(answer.headers['x-consul-lastcontact']);
    if (!(ageMs <= 1000) || (ageMs === 0 && !shows(answer) && this.steppedBackMs !== Infinity))
      this.#problem(`was told a wrong age of ${ageMs} ms`);
  }

  async #swap(key: string, { text }: HttpAnswer, readMs: number): Promise<void> {
    const index = must(new RegExp(`"Key":"${key}".*?"ModifyIndex":(\\d+)`).exec(text))[1];
    const [reader, sentMs] = [this.#server, this.#fleet.nowMs];
    const swapped = await this.#send(put(`${key}?cas=${index}`, `swapped-${this.#writes}`));
    const isExcused = this.steppedBackMs >= readMs || reader.pausedUntilMs >= sentMs + silentMs;
    if (swapped?.text.trim() === 'false' && !isExcused)
      this.#problem(`was refused ?cas=${index} of ${reader.name}, sent at ${sentMs.toFixed(0)}`);
  }

  /** Undefined: it got an error. */
  #send([method, url, body]: Request): Promise<HttpAnswer | undefined> {
    const { gateways, migration } = this.#fleet;
    const server = (this.#server = this.#rng.pick(gateways.filter((each) => each !== this.#server)));
    return new Promise((resolve) =>
      server.whenAwake(() =>
        must(migration.process(server)).request(method, url, body, (answer) => {
          this.#fleet.log(
            `${server.name}: ${method} ${url}: ${answer.status} ${answer.headers['x-consul-index'] ?? ''}`,
          );
          if (answer.status >= 500) this.errors.push(`${method} ${url}: ${answer.text}`);
          resolve(answer.status >= 500 ? undefined : answer);
        }),
      ),
    );
  }

  get #phase(): Phase {
    return this.#phaseAt(this.#server);
  }

  #phaseAt(server: SimGateway): Phase {
    const { migration } = this.#fleet;
    return this.#kind.of === 'kv'
      ? migration.phaseOf(server, this.#prefix)
      : migration.catalog.phaseOf(server);
  }

  #problem(text: string): void {
    this.#fleet.observer.problem(
      `at ${this.#server.name} in ${this.#phase}, the client of a ${this.#what} ${text}`,
    );
  }
}
