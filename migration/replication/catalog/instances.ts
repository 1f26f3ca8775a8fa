import { forEach, type Steps } from '../../../src/kernel/steps.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { ReadMeta } from '../../consul/read/consul-reader.ts';
import { isPathSafe } from '../../consul/rules/key-rules.ts';
import { absenceIndex } from '../rules/catalog-decision.ts';
import type { InstanceVersion, TailReader } from '../reader/tail-reader.ts';
import { entriesOf, type CatalogEntry } from './catalog-entries.ts';

const servicesAtOnce = 8;

/** Up to so many services are all read each time. That costs Consul less than a list of all its nodes. */
const alwaysReadMax = 16;

/** The instances of one service, by their keys. */
type Service = ReadonlyMap<string, CatalogEntry>;

/**
 * The service instances at Consul. Consul's API lists them only service by service, and a thousand requests for each change would
 * take too long. So the services are cached, and the list of nodes for Consul's UI tells which of them have changed.
 */
export class Instances {
  readonly #reader: TailReader;
  #kept: ReadonlyMap<string, Service> = new Map();
  /** The services of the last reading that no request can name. Their instances are left out. */
  unreadable: readonly string[] = [];

  constructor(reader: TailReader) {
    this.#reader = reader;
  }

  /** Lets the next reading ask for every service. */
  forget(): void {
    this.#kept = new Map();
  }

  /** `meta.index`: an instance that is missing from the result was gone or hidden at this index, or was registered later. */
  async read(signal: AbortSignal): Promise<{ entries: readonly CatalogEntry[]; meta: ReadMeta }> {
    const before = this.#kept;
    // The names are read first. A service that is registered afterwards is missing from the result, but its index is above that
    // of the names.
    const { names, meta } = await this.#reader.serviceNames({ signal });
    // Consul accepts any name in a registration, but refuses or redirects a URL with a control character, `..` or `//`.
    this.unreadable = names.filter((name) => !isPathSafe(name));
    const wanted = names.filter((name) => name !== 'consul' && isPathSafe(name));
    const services = await this.#unchanged(before, meta, signal);
    const changed = wanted.filter((name) => !services.has(name));
    let { filtered, knownLeader } = meta;
    const read = async (name: string): Promise<void> => {
      const answer = await this.#reader.service(name, { signal });
      const service = new Map<string, CatalogEntry>();
      await scheduler.run(
        'replicating the catalog',
        entriesOf('service', answer.items, (entry) => service.set(entry.key, entry)),
      );
      services.set(name, service);
      filtered ||= answer.meta.filtered;
      knownLeader &&= answer.meta.knownLeader;
    };
    for (let at = 0; at < changed.length; at += servicesAtOnce)
      await Promise.all(changed.slice(at, at + servicesAtOnce).map(read));
    if (this.#kept === before) this.#kept = knownLeader && !filtered ? services : new Map();
    const entries: CatalogEntry[] = [];
    await scheduler.run(
      'replicating the catalog',
      forEach(wanted, (name) => {
        for (const entry of services.get(name)?.values() ?? []) entries.push(entry);
      }),
    );
    return { entries, meta: { index: meta.index, filtered, knownLeader } };
  }

  /** The cached services that are unchanged at Consul. Empty if Consul does not list the versions of instances. */
  async #unchanged(
    kept: ReadonlyMap<string, Service>,
    names: ReadMeta,
    signal: AbortSignal,
  ): Promise<Map<string, Service>> {
    const now = kept.size > alwaysReadMax ? await this.#reader.instanceVersions({ signal }) : undefined;
    const index = now === undefined ? null : absenceIndex(now.meta);
    if (now === undefined || index === null || index < (names.index ?? Infinity)) return new Map();
    return scheduler.run('replicating the catalog', unchangedServices(kept, now.versions));
  }
}

function* unchangedServices(
  kept: ReadonlyMap<string, Service>,
  versions: readonly InstanceVersion[],
): Steps<Map<string, Service>> {
  /** How many instances each service has now. NaN: one of them is new, or has changed. */
  const counts = new Map<string, number>();
  yield* forEach(versions, ({ service, node, id, modifyIndex }) => {
    const isSame = kept.get(service)?.get(`${node}/${id}`)?.stamp === modifyIndex;
    counts.set(service, isSame ? (counts.get(service) ?? 0) + 1 : Number.NaN);
  });
  const unchanged = new Map<string, Service>();
  yield* forEach(kept, ([name, service]) => {
    if (counts.get(name) === service.size) unchanged.set(name, service);
  });
  return unchanged;
}
