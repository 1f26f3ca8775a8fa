import { spawn, type ChildProcess } from 'node:child_process';
import { Counter } from '../../../bench/drills/clients/counter.ts';
import { Discovery } from '../../../bench/drills/clients/discovery.ts';
import { buildChecker } from '../../../bench/drills/clients/history.ts';
import { Ledger } from '../../../bench/drills/clients/ledger.ts';
import { holdLock } from '../../../bench/drills/clients/locks.ts';
import { counted, Observations, type Place, placeAt } from '../../../bench/drills/clients/observations.ts';
import { SharedKeys } from '../../../bench/drills/clients/shared-keys.ts';
import { Watched } from '../../../bench/drills/clients/watched.ts';
import { must } from '../../../src/kernel/assert.ts';
import { FleetClient } from '../../support/fleet-client.ts';
import { consulBinary } from '../../support/real-consul.ts';
import type { ReferenceFleet } from '../../support/reference/fleet.ts';
import type { Machine } from '../../support/reference/machine.ts';
import { until } from '../../support/until.ts';

/** A real `consul lock`. Its program says when it runs, and runs until the lock is lost or its input ends. */
export class ConsulLock {
  output = '';
  readonly child: ChildProcess;

  constructor(url: string, token: string) {
    const flags = ['-pass-stdin', `-http-addr=${url}`, `-token=${token}`];
    this.child = spawn(consulBinary(), ['lock', ...flags, 'app/leader', 'echo leading; exec cat']);
    for (const stream of [this.child.stdout, this.child.stderr])
      stream?.on('data', (data: Buffer) => (this.output += String(data)));
  }
}

/**
 * The clients of the drills, started at a Consul that is about to be migrated. A leader and its standby use the agents of the
 * first two hosts. Behind the balancer are a lock with its contender, a writer that reads its own writes, and a counter in each zone.
 * The hosts and the balancer share further keys and locks, and an operator revokes tokens there.
 */
export class DayClients {
  readonly seen = new Observations();
  readonly balancer: Place;
  readonly shared = new SharedKeys(this.seen, () => [this.balancer, ...this.#hosts]);
  readonly #hosts: readonly Place[];
  readonly #managementToken: string;
  readonly #ledger = new Ledger(this.seen);
  readonly #discovery: Discovery;
  readonly #counters = ['counter', 'eu/counter', 'us/counter'].map((key) => new Counter(this.seen, key));

  constructor({ balancer, hosts, tokens }: ReferenceFleet) {
    const client = new FleetClient(balancer.url, { token: tokens.app });
    this.balancer = { name: 'balancer', kind: 'balancer', region: 'eu', client };
    this.#hosts = hosts.map((machine) => placeAt(machine, tokens.app));
    this.#managementToken = tokens.root;
    this.#discovery = new Discovery(this.seen, [...hosts]);
  }

  async start(): Promise<void> {
    const { seen, balancer } = this;
    for (const counter of this.#counters) counter.addClient(balancer);
    this.#ledger.addWriter(balancer, 'eu');
    for (const place of [balancer, ...this.#hosts]) this.#discovery.addWatcher(place);
    await this.shared.start(must(this.#hosts[0]), 300, this.#managementToken);
    await holdLock(seen, balancer, balancer);
    await holdLock(seen, must(this.#hosts[0]), must(this.#hosts[1]));
  }

  /** Requests on this host may fail meanwhile: its agent is replaced. */
  async during(host: Machine, work: () => Promise<void>): Promise<void> {
    this.seen.harmed.add(host);
    await work();
    this.seen.harmed.delete(host);
  }

  /** Lets every client work for some rounds. Returns what they have noticed so far, and the refusals of each counter since the last call. */
  async noticed(): Promise<{ readonly harm: readonly string[]; readonly refused: readonly string[][] }> {
    const goals = this.#counters.map(({ value }) => value + 4);
    await this.shared.untilRounds(2);
    await until(() => this.#counters.every(({ value }, i) => value >= must(goals[i])));
    await until(() => this.#discovery.showsAllPassing);
    const refused = this.#counters.map((counter) => counter.refused.splice(0));
    return { harm: this.#harm(), refused };
  }

  replaceLargeList(): Promise<boolean> {
    return Watched.replaceLargeList(this.seen, this.balancer, must(this.#hosts[0]));
  }

  /** Stops the clients. Returns what they have noticed, and the acknowledged writes that a server lacks. */
  async audit(servers: readonly Machine[]): Promise<readonly string[]> {
    await this.seen.stop();
    for (const counter of this.#counters) await counter.check(this.balancer);
    await this.shared.history.check(buildChecker(must(servers[0]).directory));
    // A consistent read brings the server's copy up to date.
    for (const { api } of servers) await api.keys('eu/ledger/', 'recurse&consistent');
    const missing = await Promise.all(servers.map((server) => this.#ledger.missingAt(server, 'eu')));
    return [...this.#harm(), ...missing.flat().map((key) => `${key} is lost`)];
  }

  async close(): Promise<void> {
    await this.seen.stop();
    this.balancer.client.close();
  }

  #harm(): readonly string[] {
    const { failures, wrong, lostLocks, doubledLocks } = this.seen;
    return [
      ...Object.entries(counted(failures)).map(([text, times]) => `${text} (${times} times)`),
      ...wrong,
      ...lostLocks,
      ...doubledLocks.map((key) => `two holders of ${key}`),
      ...[...this.#discovery.wronglyCritical].map((host) => `${host} was not shown as passing`),
    ];
  }
}
