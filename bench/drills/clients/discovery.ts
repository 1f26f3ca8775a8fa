import { setTimeout as sleep } from 'node:timers/promises';
import { resolverFor } from '../../../test/support/resolver.ts';
import type { Member, Observations, Place } from './observations.ts';

/** Watchers and DNS clients of the service `web`, and how far what they were told differs from the hosts' real state. */
export class Discovery {
  /** The hosts that a healthy watcher saw as critical or missing, although they were healthy. */
  readonly wronglyCritical = new Set<string>();
  /** How long after its death a host was last shown as passing. */
  deadPassingMs: number | undefined;
  readonly #seen: Observations;
  readonly #hosts: readonly Member[];
  readonly #diedAtMs = new Map<Member, number>();
  readonly #everDied = new Set<Member>();
  /** The addresses that each watcher holds for passing. */
  readonly #views = new Map<Place, ReadonlySet<string> | undefined>();

  constructor(seen: Observations, hosts: readonly Member[]) {
    this.#seen = seen;
    this.#hosts = hosts;
  }

  died(host: Member): void {
    this.#diedAtMs.set(host, performance.now());
    this.#everDied.add(host);
    this.deadPassingMs ??= 0;
  }

  returns(host: Member): void {
    this.#diedAtMs.delete(host);
  }

  addWatcher(place: Place): void {
    this.#views.set(place, undefined);
    let index = 0;
    let hasSeenAll = false;
    this.#seen.repeat(50, async () => {
      const response = await this.#seen.ask(
        place,
        'GET',
        `health/service/web?passing&index=${index}&wait=5s`,
      );
      if (response === undefined) return sleep(500);
      index = response.index < index ? 0 : response.index;
      const instances = JSON.parse(response.text) as { Node: { Address: string } }[];
      this.#views.set(place, new Set(instances.map(({ Node }) => Node.Address)));
      const missing = this.#missingAt(place);
      hasSeenAll ||= missing.length === 0;
      if (!hasSeenAll || !this.#seen.isHealthy(place)) return;
      for (const host of missing) if (!this.#everDied.has(host)) this.wronglyCritical.add(host.name);
    });
    this.#seen.repeat(100, () => this.#noteDead(place, this.#views.get(place) ?? []));
  }

  addDnsClient(place: Place, address: string): void {
    this.#seen.repeat(500, () => {
      const beganMs = Date.now();
      const resolver = resolverFor(`${address}:8600`, 2000);
      return resolver.resolve4('web.service.consul').then(
        (addresses) => this.#noteDead(place, addresses),
        (error: NodeJS.ErrnoException) => this.#seen.failed(place, `DNS ${error.code}`, beganMs),
      );
    });
  }

  get showsAllPassing(): boolean {
    return [...this.#views.keys()].every((place) => this.#missingAt(place).length === 0);
  }

  #missingAt(place: Place): readonly Member[] {
    const datacenter = place.machine?.datacenter ?? 'dc1';
    const view = this.#views.get(place);
    return this.#hosts.filter((host) => host.datacenter === datacenter && view?.has(host.address) !== true);
  }

  #noteDead(place: Place, passing: Iterable<string>): void {
    if (!this.#seen.isHealthy(place)) return;
    const addresses = new Set(passing);
    for (const [{ address }, diedAtMs] of this.#diedAtMs) {
      if (addresses.has(address))
        this.deadPassingMs = Math.max(this.deadPassingMs ?? 0, performance.now() - diedAtMs);
    }
  }
}
