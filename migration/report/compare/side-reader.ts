import { mapEach } from '../../../src/kernel/steps.ts';
import { scheduler } from '../../../src/runtime/scheduler.ts';
import type { ConsulReader, KvEntry } from '../../consul/read/consul-reader.ts';
import type { LeafSizer } from '../../consul/read/plan-leaves.ts';
import { keeperName } from '../../consul/rules/keeper.ts';
import type { PlannedLeaf } from '../../consul/rules/leaves.ts';
import { catalogSide, kvSide, type SideEntry } from './entries.ts';

/** Entries of one side, by an id that both sides share. */
export type Entries = ReadonlyMap<string, SideEntry>;

export type SideReaderOptions = {
  readonly reader: ConsulReader;
  /** Leave out the service `consul` and its checks: Consul's servers are not copied. */
  readonly skipServers: boolean;
  /** Keep values in clear, for a report that may show them. */
  readonly reveal: boolean;
};

/** Reads entries of one side as a comparison needs them. */
export class SideReader {
  readonly #options: SideReaderOptions;
  #filtered = false;
  /** The ids of the keeper's sessions, read when the first held key is. */
  #keepers: Promise<ReadonlySet<unknown>> | undefined;

  constructor(options: SideReaderOptions) {
    this.#options = options;
  }

  /** Whether ACLs hid something of what was read so far. */
  get filtered(): boolean {
    return this.#filtered;
  }

  async nodeNames(): Promise<readonly string[]> {
    const { names, meta } = await this.#options.reader.nodes();
    this.#filtered ||= meta.filtered;
    return names;
  }

  async key(key: string): Promise<SideEntry | undefined> {
    const read = await this.#options.reader.get(key);
    if (read.kind === 'denied') {
      this.#filtered = true;
      return undefined;
    }
    return read.entry === null ? undefined : (await this.#sideOf([read.entry]))(read.entry);
  }

  /** Null: too large for one response. `sizer` learns from the size of the response. */
  async leaf(leaf: PlannedLeaf, sizer?: LeafSizer): Promise<Entries | null> {
    if (!leaf.tree) return this.#keys([leaf.prefix]);
    const list = await this.#options.reader.list(leaf.prefix);
    if (list.kind === 'too-large') return null;
    sizer?.learn(list.entries.length, list.bytes);
    this.#filtered ||= list.meta.filtered;
    const sideOf = await this.#sideOf(list.entries);
    const sides = mapEach(list.entries, (entry) => [`kv ${entry.key}`, sideOf(entry)] as const);
    return new Map(await scheduler.run('comparing keys', sides));
  }

  /** Key by key where the leaf is too large for one response. */
  async wholeLeaf(leaf: PlannedLeaf): Promise<Entries> {
    return (await this.leaf(leaf)) ?? this.#keys(leaf.names);
  }

  /** A node with its services and checks. Node names are the same in any letter case. */
  async node(name: string): Promise<Entries> {
    const { reader, reveal, skipServers } = this.#options;
    const { node, services, checks, servicesMeta, checksMeta } = await reader.node(name);
    this.#filtered ||= servicesMeta.filtered || checksMeta.filtered;
    const entries = new Map<string, SideEntry>();
    const id = name.toLowerCase();
    if (node !== null) entries.set(`node ${id}`, catalogSide('node', id, node, reveal));
    for (const [serviceId, entry] of services) {
      if (skipServers && entry.raw['Service'] === 'consul') continue;
      const key = `${id}/${serviceId}`;
      entries.set(`service ${key}`, catalogSide('service', key, entry, reveal));
    }
    for (const [checkId, entry] of checks) {
      if (skipServers && entry.raw['ServiceName'] === 'consul') continue;
      const key = `${id}/${checkId}`;
      entries.set(`check ${key}`, catalogSide('check', key, entry, reveal));
    }
    return entries;
  }

  /** Resolves to the function that reduces each of these entries. */
  async #sideOf(entries: readonly KvEntry[]): Promise<(entry: KvEntry) => SideEntry> {
    const { reader, reveal } = this.#options;
    if (entries.every(({ session }) => session === '')) return (entry) => kvSide(entry, reveal);
    // A token that may not list sessions sees a kept lock as a difference.
    this.#keepers ??= reader.sessions().then(
      (all) => new Set(all.filter(({ Name }) => Name === keeperName).map(({ ID }) => ID)),
      () => new Set(),
    );
    const keepers = await this.#keepers;
    return (entry) =>
      keepers.has(entry.session) ? { ...kvSide(entry, reveal), isKept: true } : kvSide(entry, reveal);
  }

  async #keys(keys: readonly string[]): Promise<Entries> {
    const entries = new Map<string, SideEntry>();
    for (const key of keys) {
      const entry = await this.key(key);
      if (entry !== undefined) entries.set(`kv ${key}`, entry);
    }
    return entries;
  }
}
