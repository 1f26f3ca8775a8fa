import { randomUUID } from 'node:crypto';
import { Resolver } from 'node:dns/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/kernel/assert.ts';
import { errorText } from '../../src/kernel/error-text.ts';
import { Slots } from '../../src/kernel/slots.ts';
import { Rng } from '../../test/sim/lib/rng.ts';
import type { FleetAnswer, FleetClient } from '../../test/support/fleet-client.ts';
import { eventually } from '../../test/support/reference/fleet.ts';
import { wrk } from '../wrk.ts';
import type { CostSite } from './cost-site.ts';

/** Of 100 requests. `check` changes the status of an instance. Renewals and woken watchers come on top. */
const mix = { get: 49, health: 20, dns: 10, put: 20, check: 1 };
type RequestKind = keyof typeof mix;

/** peak.lua has the same keys and services. */
const [keys, services, instances, nodes, locks] = [5000, 40, 400, 100, 10];
const peakConnections = 48;

const range = (count: number): readonly number[] => [...Array.from({ length: count }).keys()];
const keyAt = (n: number): string => `app/team${Math.floor(n / 200)}/setting${n % 200}`;
const newValue = (): string => String(performance.now()).padEnd(200, '.');
const instanceAt = (n: number, Status: string): object => ({
  Node: `host${n % nodes}`,
  Address: `10.0.0.${1 + (n % nodes)}`,
  Service: {
    ID: `i${n}`,
    Service: `web${Math.floor((n * services) / instances)}`,
    Port: 9000 + n,
    Tags: ['v1'],
  },
  Check: { CheckID: `c${n}`, Name: 'alive', ServiceID: `i${n}`, Status },
});

/** The data of a site, and its clients. They have an ordinary token, hold 10 locks, and keep 45 blocking queries open. */
export class CostClients {
  /** Why measured requests have failed. */
  readonly failures: string[] = [];
  readonly #site: CostSite;
  readonly #token = randomUUID();
  readonly #sessions: string[] = [];
  /** By address. */
  readonly #ofWatchers = new Map<string, FleetClient>();
  readonly #ofOthers = new Map<string, FleetClient>();
  /** All clients have one address, which may have 200 connections. The wait for one counts as latency. */
  readonly #connections = new Slots(140);
  #failing: number | undefined;
  #isStopped = false;

  constructor(site: CostSite) {
    this.#site = site;
  }

  async start(): Promise<void> {
    await this.#fill();
    void this.#renew();
    const watched = [
      ...range(20).map((n) => `/v1/kv/${keyAt(250 * n)}?`),
      ...range(locks).map((n) => `/v1/kv/locks/job${n}?consistent&`),
      ...range(15).map((n) => `/v1/health/service/web${n}?passing&`),
    ];
    for (const [at, path] of watched.entries()) void this.#watch(at, path);
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Makes the watchers ask again, at the site's present addresses. */
  reconnect(): void {
    closeAll(this.#ofWatchers);
  }

  async lostLocks(): Promise<number> {
    const found = await this.#client(0).keys('locks/');
    return locks - [...found.values()].filter(({ session }) => this.#sessions.includes(session)).length;
  }

  /** Sends requests at random times, whether or not earlier ones have returned. Returns the milliseconds of each kind. */
  async mixedLoad(seconds: number, rate: number): Promise<Record<RequestKind, number[]>> {
    const rng = new Rng('mixed load');
    const kinds = Object.entries(mix).flatMap(([kind, count]) => range(count).map(() => kind as RequestKind));
    const tookMs: Record<RequestKind, number[]> = { get: [], health: [], dns: [], put: [], check: [] };
    const startMs = performance.now();
    const times = range(seconds * rate).map(() => startMs + rng.range(0, 1000 * seconds));
    const open: Promise<unknown>[] = [];
    for (const [n, dueMs] of times.toSorted((a, b) => a - b).entries()) {
      const waitMs = dueMs - performance.now();
      if (waitMs > 0) await sleep(waitMs);
      const [kind, sentMs] = [must(kinds[(n * 37) % kinds.length]), performance.now()];
      open.push(
        this.#connections
          .run(() => this.#request(kind, (count) => Math.floor(rng.range(0, count))))
          .then(
            () => tookMs[kind].push(performance.now() - sentMs),
            (error: unknown) => this.failures.push(errorText(error)),
          ),
      );
    }
    await Promise.all(open);
    return tookMs;
  }

  /** Requests a second. NaN: some have failed. */
  async peak(kind: 'get' | 'health' | 'put', seconds: number): Promise<number> {
    // Idle connections count against the 200 that one client may have.
    closeAll(this.#ofOthers);
    const { urls } = this.#site;
    const options = {
      seconds,
      connections: peakConnections / urls.length,
      headers: { 'X-Consul-Token': this.#token },
      script: join(import.meta.dirname, 'peak.lua'),
    };
    const loads = await Promise.allSettled(urls.map((url) => wrk({ ...options, url: `${url}/${kind}` })));
    for (const load of loads) if (load.status === 'rejected') this.failures.push(errorText(load.reason));
    return loads.reduce(
      (sum, load) => sum + (load.status === 'fulfilled' ? load.value.perSecond : Number.NaN),
      0,
    );
  }

  #request(kind: RequestKind, below: (count: number) => number): Promise<unknown> {
    const at = below(3);
    switch (kind) {
      case 'get':
        return this.#ask(at, 'GET', `/v1/kv/${keyAt(below(keys))}`);
      case 'health':
        return this.#ask(at, 'GET', `/v1/health/service/web${below(services)}?passing`);
      case 'put':
        return this.#ask(at, 'PUT', `/v1/kv/${keyAt(10 * below(keys / 10))}`, newValue());
      case 'dns': {
        const resolver = new Resolver({ timeout: 5000, tries: 1 });
        resolver.setServers([`${new URL(this.#url(at)).hostname}:8600`]);
        return resolver.resolve4(`web${below(services)}.service.consul`);
      }
      case 'check': {
        const n = this.#failing ?? below(instances);
        this.#failing = this.#failing === undefined ? n : undefined;
        const instance = instanceAt(n, this.#failing === undefined ? 'passing' : 'critical');
        return this.#ask(at, 'PUT', '/v1/catalog/register', JSON.stringify(instance));
      }
    }
  }

  async #fill(): Promise<void> {
    const root = this.#site.client(this.#url(0));
    const allow = (policy: string, ...rules: readonly string[]): string =>
      rules.map((rule) => `${rule} { policy = "${policy}" }`).join('\n');
    const catalog = ['node_prefix ""', 'service_prefix ""'];
    const own = ['key_prefix "app/"', 'key_prefix "locks/"', 'session_prefix ""'];
    await root.json('/v1/acl/policy', { Name: 'dns', Rules: allow('read', ...catalog) });
    await root.json('/v1/acl/policy', { Name: 'app', Rules: allow('write', ...catalog, ...own) });
    await root.json('/v1/acl/token', { SecretID: this.#token, Policies: [{ Name: 'app' }] });
    const anonymous = '/v1/acl/token/00000000-0000-0000-0000-000000000002';
    await eventually(async () => (await root.put(anonymous, '{"Policies":[{"Name":"dns"}]}')).status === 200);
    for (const page of range(keys / 50))
      await root.json(
        '/v1/txn',
        range(50).map((n) => ({ KV: { Verb: 'set', Key: keyAt(50 * page + n), Value: btoa(newValue()) } })),
      );
    for (const n of range(instances)) await root.json('/v1/catalog/register', instanceAt(n, 'passing'));
    for (const n of range(locks)) {
      const session = { Node: `host${n}`, Checks: [], NodeChecks: [], TTL: '60s' };
      const { ID } = await root.json<{ ID: string }>('/v1/session/create', session);
      await root.putKey(`locks/job${n}?acquire=${ID}`, 'held');
      this.#sessions.push(ID);
    }
  }

  /** A swap breaks connections, so only a lost lock counts as a failure. */
  async #renew(): Promise<void> {
    for (let turn = 0; !this.#isStopped; turn++) {
      this.#ask(turn, 'PUT', `/v1/session/renew/${this.#sessions[turn % locks]}`).catch(() => undefined);
      await sleep(1000);
    }
  }

  async #watch(at: number, path: string): Promise<void> {
    // The pause is that of a client that does something with the result.
    for (let index = 0; !this.#isStopped; await sleep(100))
      ({ index } = await this.#ask(at, 'GET', `${path}index=${index}`).catch(() => sleep(500, { index: 0 })));
  }

  async #ask(at: number, method: string, path: string, body?: string): Promise<FleetAnswer> {
    const pool = path.includes('index=') ? this.#ofWatchers : this.#ofOthers;
    const answer = await this.#client(at, pool).ask(method, path, body);
    if (answer.status !== 200) throw new Error(`${path}: ${answer.status} ${answer.text}`);
    return answer;
  }

  #url(at: number): string {
    const { urls } = this.#site;
    return must(urls[at % urls.length]);
  }

  #client(at: number, pool = this.#ofOthers): FleetClient {
    const url = this.#url(at);
    const client = pool.get(url) ?? this.#site.client(url, this.#token);
    pool.set(url, client);
    return client;
  }
}

function closeAll(pool: Map<string, FleetClient>): void {
  for (const client of pool.values()) client.close();
  pool.clear();
}
