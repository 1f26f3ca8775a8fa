import { setTimeout as delay } from 'node:timers/promises';
import { range } from '../../../bench/large/data.ts';
import { batchesOf } from '../../../src/kernel/batches.ts';
import { must } from '../../../src/kernel/assert.ts';
import type { Rng } from '../../sim/lib/rng.ts';
import type { FleetClient } from '../../support/fleet-client.ts';

const apps = range(12).map((n) => String.fromCharCode(97 + n));
const [services, hosts] = [16, 20];

/** Writers that each have keys or instances of their own, and a ledger of what was acknowledged to them. */
export class LedgerWriters {
  /** By key its value, and by `instance NODE/ID` its status. */
  readonly ledger = new Map<string, string>();
  /** The longest series of refusals that the only writer of a key got for an index that it had just read. */
  refusalsMax = 0;
  readonly #rng: Rng;
  #serial = 0;

  constructor(rng: Rng) {
    this.#rng = rng;
  }

  /** The keys of each app make one leaf with branches. */
  async fill(consul: FleetClient): Promise<void> {
    const keys = apps.flatMap((app) => range(150).map((n) => `data/${app}/${n % 2 ? 'db' : 'web'}/${n}`));
    await this.#setAll(consul, keys, 1200);
    await this.#setAll(consul, ['data/counter'], 0);
    for (const n of range(60)) await this.#start(consul, 'big', n);
    for (const n of range(services)) await this.#start(consul, `svc-${n}`, n);
  }

  /** Writes until `during` has ended and every writer has had its turns. Each request goes to any of `sides`. */
  async work(sides: readonly FleetClient[], during: Promise<unknown>, gateways = sides): Promise<void> {
    let isOver = false;
    const repeat = async (
      name: string,
      turns: number,
      restMs: number,
      turn: (any: () => FleetClient, rng: Rng) => Promise<void>,
    ): Promise<void> => {
      const rng = this.#rng.split(`${name} ${this.#serial}`);
      for (let made = 0; made < turns || !isOver; made++) {
        await turn(() => rng.pick(sides), rng);
        await delay(restMs);
      }
    };
    const ended = await Promise.allSettled([
      during.finally(() => (isOver = true)),
      repeat('keys', 40, 100, (any, rng) =>
        this.#toggle(any(), `data/${rng.pick(apps)}/${rng.pick(['job', 'db/job'])}`),
      ),
      repeat('sessions', 2, 0, (any, rng) => this.#hold(any, `data/${rng.pick(apps)}/held`)),
      repeat('folders', 3, 1500, (any, rng) => this.#refill(any, rng)),
      repeat('deploys', 2, 2000, (any) => this.#deploy(any)),
      repeat('counter', 10, 100, (_, rng) => this.#increment(rng.pick(gateways))),
    ]);
    for (const each of ended) if (each.status === 'rejected') throw each.reason;
  }

  /** What a server shows, in the form of the ledger. */
  async shownBy(server: FleetClient): Promise<ReadonlyMap<string, string>> {
    const shown = new Map(
      [...(await server.keys('data/', 'recurse&stale'))].map(([key, { value }]) => [key, value]),
    );
    for (const name of ['big', ...range(services).map((n) => `svc-${n}`)]) {
      type Instance = { Node: { Node: string }; Service: { ID: string }; Checks: { Status: string }[] };
      for (const { Node, Service, Checks } of await server.json<Instance[]>(
        `/v1/health/service/${name}?stale`,
      ))
        shown.set(`instance ${Node.Node}/${Service.ID}`, Checks.map(({ Status }) => Status).join());
    }
    return shown;
  }

  async #toggle(side: FleetClient, key: string): Promise<void> {
    if (this.ledger.delete(key)) return ask(side, 'DELETE', `kv/${key}`);
    this.ledger.set(key, String(++this.#serial));
    await side.putKey(key, String(this.#serial));
  }

  /** The end of the session deletes the key, after it was held for longer than a relayed key waits for its second reading. */
  async #hold(any: () => FleetClient, key: string): Promise<void> {
    const session = { Node: 'host-0', Behavior: 'delete', LockDelay: '1ms', Checks: [], NodeChecks: [] };
    const creator = any();
    const { ID } = await creator.json<{ ID: string }>('/v1/session/create', session);
    await creator.putKey(`${key}?acquire=${ID}`, 'held');
    await delay(3000);
    await ask(any(), 'PUT', `session/destroy/${ID}`);
  }

  /** Deletes one key, which leaves a tombstone, then its folder, and mostly fills that again. */
  async #refill(any: () => FleetClient, rng: Rng): Promise<void> {
    const folder = 'data/z/';
    await ask(any(), 'DELETE', `kv/${folder}eu/0`);
    await ask(any(), 'DELETE', `kv/${folder}?recurse`);
    for (const key of this.ledger.keys()) if (key.startsWith(folder)) this.ledger.delete(key);
    const count = rng.pick([0, 9, 10]);
    await this.#setAll(
      any(),
      ['eu', 'us'].flatMap((site) => range(count).map((n) => `${folder}${site}/${n}`)),
      100,
    );
  }

  /** Replaces a fifth of the large service. */
  async #deploy(any: () => FleetClient): Promise<void> {
    const old = [...this.ledger.keys()].filter((name) => /^instance .*\/big-/.test(name)).slice(0, 12);
    for (const n of range(old.length)) await this.#start(any(), 'big', this.#serial + n);
    for (const name of old) {
      const [Node, ServiceID] = name.slice('instance '.length).split('/');
      await ask(any(), 'PUT', 'catalog/deregister', { Node, ServiceID });
      this.ledger.delete(name);
    }
  }

  async #start(side: FleetClient, Service: string, n: number): Promise<void> {
    const [Node, ID, Status] = [
      `host-${n % hosts}`,
      `${Service}-${++this.#serial}`,
      n % 5 ? 'passing' : 'critical',
    ];
    const Check = { CheckID: ID, Name: ID, ServiceID: ID, Status };
    await ask(side, 'PUT', 'catalog/register', {
      Node,
      Address: '192.0.2.1',
      Service: { ID, Service },
      Check,
    });
    this.ledger.set(`instance ${Node}/${ID}`, Status);
  }

  /** The ledger counts the successes, so an increment of an outdated value shows as a difference. */
  async #increment(gateway: FleetClient): Promise<void> {
    const key = 'data/counter';
    for (let refusals = 0; ; this.refusalsMax = Math.max(this.refusalsMax, ++refusals)) {
      const { value, modifyIndex } = must(await gateway.key(key));
      const { status, text } = await gateway.put(
        `/v1/kv/${key}?cas=${modifyIndex}`,
        String(Number(value) + 1),
      );
      if (status !== 200) throw new Error(`PUT ${key}: ${status} ${text}`);
      if (text === 'true') break;
    }
    this.ledger.set(key, String(Number(this.ledger.get(key)) + 1));
  }

  async #setAll(side: FleetClient, keys: readonly string[], length: number): Promise<void> {
    const value = String(++this.#serial).padEnd(length, '.');
    for (const some of batchesOf(keys, 50))
      await side.json(
        '/v1/txn',
        some.map((Key) => ({ KV: { Verb: 'set', Key, Value: btoa(value) } })),
      );
    for (const key of keys) this.ledger.set(key, value);
  }
}

async function ask(side: FleetClient, method: string, path: string, body?: object): Promise<void> {
  const { status, text } = await side.ask(method, `/v1/${path}`, body && JSON.stringify(body));
  if (status !== 200) throw new Error(`${method} ${path}: ${status} ${text}`);
}
