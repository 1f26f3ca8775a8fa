import { Resolver } from 'node:dns/promises';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { someAtOnce } from '../../migration/ports/some-at-once.ts';
import type { FleetClient } from '../../test/support/fleet-client.ts';
import { eventually, ReferenceFleet } from '../../test/support/reference/fleet.ts';
import type { Machine } from '../../test/support/reference/machine.ts';

export const clients = 4;
export const range = (count: number): number[] => [...Array(count).keys()];
export const valueOf = (n: number, bytes = 100): string => String(n).padEnd(bytes, '.');

/** The operations of a transaction that writes so many keys. */
export function sets(prefix: string, count: number, n: number, bytes?: number): object[] {
  return range(count).map((at) => ({
    KV: { Verb: 'set', Key: `${prefix}${at}`, Value: btoa(valueOf(n, bytes)) },
  }));
}

/** The first 50 nodes have ten services of 5 instances, and the other 4,950 have ten of about 500. */
export function instance(n: number, version = 0): object {
  return {
    Node: `host${n}`,
    Address: `127.250.${n >> 8}.${n & 255}`,
    NodeMeta: { rack: `r${n % 20}`, version: `${version}` },
    Service: {
      ID: 'i',
      Service: `${n < 50 ? 'small' : 'large'}${n % 10}`,
      Port: 80,
      Tags: ['v1'],
      Meta: { shard: `s${n % 7}`, version: `${version}` },
    },
    Check: { CheckID: 'c', Name: 'alive', ServiceID: 'i', Status: 'passing', Output: `${version}` },
  };
}

const resources = ['key', 'node', 'service', 'session', 'query', 'event', 'agent'];

/** The three servers of one region of the reference fleet. Clients ask the leader, with an ordinary token. */
export class Site {
  readonly fleet: ReferenceFleet;
  readonly resolver = new Resolver({ timeout: 5000, tries: 1 });
  /** One for each client. */
  sessions: readonly string[] = [];
  accessorId = '';
  readonly #leader: Machine;
  #app: FleetClient;

  private constructor(fleet: ReferenceFleet, leader: Machine) {
    this.fleet = fleet;
    this.#leader = leader;
    this.#app = leader.api;
    this.resolver.setServers([`${leader.address}:8600`]);
  }

  static async start(system: 'grapevine' | 'consul'): Promise<Site> {
    const fleet = await ReferenceFleet.start({
      system,
      layout: 'one region',
      hosts: [],
      serverConfig: { log_level: 'warn', telemetry: { prometheus_retention_time: '1h' } },
    });
    const site = new Site(fleet, await fleet.leader());
    await site.#prepare();
    return site;
  }

  get(path: string): Promise<string> {
    return this.ask('GET', path);
  }

  put(path: string, body: string | object = ''): Promise<string> {
    return this.ask('PUT', path, body);
  }

  /** Rejects unless the request has succeeded. ACLs need the management token. */
  async ask(method: string, path: string, body?: string | object): Promise<string> {
    const client = path.startsWith('acl/') ? this.#leader.api : this.#app;
    const sent = typeof body === 'object' ? JSON.stringify(body) : body;
    const { status, text } = await client.ask(method, `/v1/${path}`, sent);
    if (status !== 200 || text.startsWith('false'))
      throw new Error(`${path}: ${status} ${text.slice(0, 200)}`);
    return text;
  }

  async create(path: string, body: object): Promise<Record<'ID' | 'AccessorID' | 'SecretID', string>> {
    return JSON.parse(await this.put(path, body)) as Record<'ID' | 'AccessorID' | 'SecretID', string>;
  }

  command(...args: string[]): Promise<string> {
    return this.fleet.run(args, this.#leader);
  }

  importKeys(count: number, n: number): Promise<string> {
    const file = join(this.#leader.directory, 'import.json');
    const value = btoa(valueOf(n));
    writeFileSync(file, JSON.stringify(range(count).map((at) => ({ key: `imported/${at}`, value }))));
    return this.command('kv', 'import', `@${file}`);
  }

  /** Adds 4,950 nodes and 5,000 keys. */
  async grow(): Promise<void> {
    await someAtOnce(range(5000).slice(50), (n) => this.put('catalog/register', instance(n)), 128);
    await someAtOnce(range(100), (n) => this.put('txn', sets(`many/${n}/`, 50, n)), 16);
  }

  /** Of all threads of the servers. /proc/PID/stat has only hundredths of a second. */
  serversCpuMs(): number {
    const threads = this.fleet.servers.flatMap(({ process: { pid } }) =>
      readdirSync(`/proc/${pid}/task`).map((thread) => `/proc/${pid}/task/${thread}/schedstat`),
    );
    return threads.reduce((ms, file) => ms + Number.parseInt(readFileSync(file, 'latin1'), 10) / 1e6, 0);
  }

  async #prepare(): Promise<void> {
    const Rules = resources.map((kind) => `${kind}_prefix "" { policy = "write" }`).join('\n');
    await this.put('acl/policy', { Name: 'breadth', Rules });
    const token = await this.create('acl/token', { Policies: [{ Name: 'breadth' }] });
    this.accessorId = token.AccessorID;
    await this.#leader.api.put('/v1/agent/token/default', JSON.stringify({ Token: this.fleet.tokens.dns }));
    this.#app = this.#leader.client(token.SecretID);
    await someAtOnce(range(50), (n) => this.put('catalog/register', instance(n)));
    await this.put('txn', [...sets('few/', 10, 0), ...sets('wide/', 1, 0, 256 * 1024)]);
    for (const n of range(clients))
      await this.put('agent/check/register', { Name: `beat${n}`, TTL: '1h', Status: 'passing' });
    for (const Name of ['small', 'large'])
      await this.ask('POST', 'query', { Name, Service: { Service: `${Name}0`, OnlyPassing: true } });
    await eventually(async () => {
      const create = async (): Promise<string> =>
        (await this.create('session/create', { LockDelay: '0s' })).ID;
      this.sessions = await Promise.all(range(clients).map(create));
      return true;
    });
  }
}
