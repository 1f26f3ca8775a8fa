import { must } from '../../../src/kernel/assert.ts';
import { FleetClient } from '../../../test/support/fleet-client.ts';
import { eventually } from '../../../test/support/reference/fleet.ts';
import { until } from '../../../test/support/until.ts';
import { Counter } from './counter.ts';
import { Discovery } from './discovery.ts';
import { holdAsGo } from './go-holders.ts';
import { Ledger } from './ledger.ts';
import { holdLock } from './locks.ts';
import { type Member, Observations, type Place, placeAt } from './observations.ts';
import { SharedKeys } from './shared-keys.ts';

/** Further hosts only run their service. */
const hostsWithClients = 4;

const isInEu = ({ region }: Member | Place): boolean => region === 'eu';

interface Users {
  /** The machines that have clients. A drill may replace servers meanwhile. */
  readonly servers: readonly Member[];
  readonly hosts: readonly Member[];
  /** Further machines, which have only the clients that share keys. The list may grow. */
  readonly others?: readonly Member[];
  readonly balancerUrl?: string;
  readonly tokens: Readonly<Record<'app' | 'root', string>>;
}

export interface Pace {
  /** Of each writer. */
  readonly writeEveryMs: number;
  readonly readsPerWrite: number;
  /** Of the clients that share keys. */
  readonly thinkMs: number;
}

/** The judge: all clients of a drill. They are the same for Grapevine and for Consul. Each host must have the service `web`. */
export class Clients {
  readonly seen = new Observations();
  readonly ledger: Ledger;
  readonly discovery: Discovery;
  readonly #users: Users;
  readonly #pace: Pace;
  readonly #balancers: readonly Place[];
  readonly #places = new Map<Member, Place>();
  readonly #counter = new Counter(this.seen);
  readonly shared: SharedKeys;
  #isRestored = false;

  constructor(users: Users, pace: Pace) {
    const { servers, hosts, others = [], balancerUrl, tokens } = users;
    [this.#users, this.#pace] = [users, pace];
    this.ledger = new Ledger(this.seen, pace.writeEveryMs, pace.readsPerWrite);
    this.discovery = new Discovery(this.seen, hosts);
    this.shared = new SharedKeys(this.seen, () =>
      [...servers, ...hosts.slice(0, hostsWithClients), ...others]
        .filter(isInEu)
        .map((machine) => this.placeOf(machine)),
    );
    this.#balancers =
      balancerUrl === undefined
        ? []
        : [
            {
              name: 'balancer',
              kind: 'balancer',
              region: 'eu',
              client: new FleetClient(balancerUrl, { token: tokens.app }),
            },
          ];
  }

  placeOf(machine: Member): Place {
    const place = this.#places.get(machine) ?? placeAt(machine, this.#users.tokens.app);
    this.#places.set(machine, place);
    return place;
  }

  /** Resolves when all locks are held, and every client has had a good response. */
  async start(): Promise<void> {
    const servers = this.#users.servers.map((server) => this.placeOf(server));
    const hosts = this.#users.hosts.slice(0, hostsWithClients).map((host) => this.placeOf(host));
    const first = must(hosts.find(isInEu));
    const balancers = this.#balancers;
    for (const place of [...servers, ...hosts, ...balancers]) this.ledger.addWriter(place, place.region);
    for (const place of [first, ...balancers]) this.#counter.addClient(place);
    for (const place of [...hosts, ...balancers]) this.discovery.addWatcher(place);
    for (const place of hosts) this.discovery.addDnsClient(place, must(place.machine).address);
    const rivalOf = (place: Place): Place =>
      [...balancers, ...servers, ...hosts].find((each) => each !== place && each.region === place.region) ??
      place;
    for (const place of hosts) holdAsGo(this.seen, place, rivalOf(place));
    await Promise.all([
      ...hosts.map((place) => holdLock(this.seen, place, rivalOf(place))),
      ...balancers.map((place) => holdLock(this.seen, place, first)),
      this.shared.start(first, this.#pace.thinkMs, this.#users.tokens.root),
    ]);
    await this.untilServed(60_000);
    this.seen.failures.length = 0;
  }

  /** Waits until every writer writes, and every watcher shows all hosts as passing. */
  untilServed(msMax: number): Promise<void> {
    const sinceMs = performance.now();
    const present = [...this.#users.servers, ...this.#users.hosts];
    return until(() => this.ledger.allWroteSince(sinceMs, present) && this.discovery.showsAllPassing, msMax);
  }

  /** For a drill that restores a backup: see `Ledger.mark`. Keys that are overwritten go back in time, and are not judged. */
  beforeBackup(): () => void {
    this.#isRestored = true;
    this.shared.pause();
    return this.ledger.mark();
  }

  /** After `seen.stop`: compares what the clients were told with what the servers have. Returns the recorded history. */
  async audit(checker: string, servers = this.#users.servers): Promise<string> {
    await this.auditWrites(servers);
    if (this.#isRestored) return '[]';
    await this.#counter
      .check(this.#balancers[0] ?? this.placeOf(must(servers[0])))
      .catch((error: unknown) => this.seen.wrong.push(String(error)));
    return this.shared.history.check(checker);
  }

  /** Notes each acknowledged write of the ledger that a server lacks. */
  async auditWrites(servers: readonly Member[]): Promise<void> {
    const isFederated = servers.some(({ datacenter }) => datacenter !== 'dc1');
    const auditServer = async (server: Member): Promise<void> => {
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
    await Promise.all(servers.map(auditServer));
  }
}
