import { must } from '../../../src/kernel/assert.ts';
import { FleetClient } from '../../../test/support/fleet-client.ts';
import { eventually, type ReferenceFleet } from '../../../test/support/reference/fleet.ts';
import type { Machine } from '../../../test/support/reference/machine.ts';
import { until } from '../../../test/support/until.ts';
import { Counter } from './counter.ts';
import { Discovery } from './discovery.ts';
import { History } from './history.ts';
import { Ledger } from './ledger.ts';
import { holdLock } from './locks.ts';
import { Observations, type Place } from './observations.ts';

/** Further hosts only run their service. */
const hostsWithClients = 4;

/** All clients of a drill. They are the same for Grapevine and for Consul, and use the token `app`. */
export class Clients {
  readonly seen = new Observations();
  readonly ledger: Ledger;
  readonly discovery: Discovery;
  readonly #fleet: ReferenceFleet;
  readonly #hosts: readonly Machine[];
  readonly #balancer: Place;
  readonly #counter = new Counter(this.seen);
  readonly #history: History;
  readonly #isMigrating: boolean;
  #isRestored = false;

  /** In a migration the writers send a quarter of their writes, because Consul and the gateways both store each write. */
  constructor(fleet: ReferenceFleet, hosts: readonly Machine[], isMigrating: boolean) {
    this.#isMigrating = isMigrating;
    this.ledger = new Ledger(this.seen, isMigrating ? 1000 : undefined);
    this.#fleet = fleet;
    this.#hosts = hosts;
    this.discovery = new Discovery(this.seen, hosts);
    this.#history = new History(this.seen, () => fleet.servers.filter(({ region }) => region === 'eu'));
    const client = new FleetClient(fleet.balancer.url, { token: fleet.tokens.app });
    this.#balancer = { name: 'balancer', kind: 'balancer', region: 'eu', client };
  }

  placeOf(machine: Machine): Place {
    const { name, region, isServer } = machine;
    return {
      name,
      region,
      machine,
      kind: isServer ? 'server' : 'host',
      client: machine.client(this.#fleet.tokens.app),
    };
  }

  /** Resolves when all locks are held, and every client has had a good response. */
  async start(): Promise<void> {
    const servers = this.#fleet.servers.map((server) => this.placeOf(server));
    const hosts = this.#hosts.slice(0, hostsWithClients).map((host) => this.placeOf(host));
    const first = must(hosts[0]);
    const balancer = this.#balancer;
    for (const place of [...servers, ...hosts, balancer]) this.ledger.addWriter(place, place.region);
    for (const place of [first, balancer]) this.#counter.addClient(place);
    for (const place of [...hosts, balancer]) this.discovery.addWatcher(place);
    for (const place of hosts) this.discovery.addDnsClient(place, must(place.machine).address);
    const rivalOf = ({ region }: Place): Place =>
      region === 'eu' ? balancer : must(servers.find((server) => server.region === region));
    await Promise.all([
      ...hosts.map((place) => holdLock(this.seen, place, rivalOf(place))),
      holdLock(this.seen, balancer, first),
      ...['a', 'b', 'c'].map((name) => this.#history.addClient(name, first, this.#isMigrating ? 800 : 200)),
    ]);
    await this.untilServed(60_000);
    this.seen.failures.clear();
  }

  /** Waits until every writer writes, and every watcher shows all hosts as passing. */
  untilServed(msMax: number): Promise<void> {
    const sinceMs = performance.now();
    const present = [...this.#fleet.servers, ...this.#hosts];
    return until(() => this.ledger.allWroteSince(sinceMs, present) && this.discovery.showsAllPassing, msMax);
  }

  /** For a drill that restores a backup: see `Ledger.mark`. Keys that are overwritten go back in time, and are not judged. */
  beforeBackup(): () => void {
    this.#isRestored = true;
    return this.ledger.mark();
  }

  /** After `seen.stop`: compares what the clients were told with what the servers have. Returns the recorded history. */
  async audit(checker: string): Promise<string> {
    const isFederated = this.#fleet.servers.some(({ datacenter }) => datacenter !== 'dc1');
    const auditServer = async (server: Machine): Promise<void> => {
      const prefixes = isFederated ? [server.region] : ['eu', 'us'];
      let missing: readonly string[] | undefined;
      await eventually(async () => {
        missing = (await Promise.all(prefixes.map((prefix) => this.ledger.missingAt(server, prefix)))).flat();
        return missing.length === 0;
      }, 20_000).catch((error: Error) => {
        const unread = `the keys of ${server.name} could not be read, and are not verified: ${String(error.cause)}`;
        this.seen.wrong.push(...(missing?.map((key) => `${server.name} has lost ${key}`) ?? [unread]));
      });
    };
    await Promise.all(this.#fleet.servers.map(auditServer));
    if (this.#isRestored) return '[]';
    await this.#counter.check(this.#balancer).catch((error: unknown) => this.seen.wrong.push(String(error)));
    return this.#history.check(checker);
  }
}
