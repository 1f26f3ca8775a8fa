import { compareUtf8 } from '../../../src/kernel/utf8-order.ts';
import { ConnectionError } from '../../../migration/consul/http/connection.ts';
import type {
  KvEntry,
  ReadMeta,
  ReadOptions,
  SourceSelf,
} from '../../../migration/consul/read/consul-reader.ts';
import { encodeEntry } from '../../../migration/consul/read/decode-kv.ts';
import type {
  CatalogItem,
  CatalogList,
  CatalogResource,
  TailReader,
} from '../../../migration/replication/reader/tail-reader.ts';

interface Snapshot {
  readonly entries: ReadonlyMap<string, KvEntry>;
  readonly tombstones: ReadonlyMap<string, number>;
}

/** A Consul in memory with blocking queries and Consul's indexes. Tests can change its answers. */
export class FakeSource implements TailReader {
  readonly address = 'fake';
  entries = new Map<string, KvEntry>();
  tombstones = new Map<string, number>();
  index = 10;
  /** The index of all keys, which an empty prefix and a missing key have. */
  tableIndex = 10;
  serverIds = ['server-1', 'server-2'];
  /** While it is true the servers are in the catalog without their ids. */
  hidesServerIds = false;
  selfAnswer: SourceSelf = { datacenter: 'dc1', nodeName: 'fake', version: '1.8.7', aclsEnabled: false };
  meta: Partial<ReadMeta> = {};
  /** While set, every read fails with this message. */
  failing: string | undefined;
  /** Keys that the token may not read. Lists leave them out without saying so. */
  hidden: (key: string) => boolean = () => false;
  /** Nodes and services that the token may read. They are not left out of lists. */
  mayReadResource: (resource: CatalogResource) => boolean = () => true;
  /** Lists of more entries are too large. */
  entriesMax = Infinity;
  mayWrite = true;
  /** False: no change ends a wait, so a tail learns only what it asks for at once. */
  takesWaits = true;
  lists = 0;
  /** Lists that wait for a change. */
  listsWaiting = 0;
  gets = 0;
  /** Called before each list is answered. */
  beforeList: (prefix: string) => void = () => undefined;
  nodeItems: CatalogItem[] = [];
  serviceItems: (CatalogItem & { readonly name: string })[] = [];
  checkItems: CatalogItem[] = [];
  queryItems: CatalogItem[] = [];
  catalogIndex = 10;
  #waiting = new Set<() => void>();

  set(key: string, value: string, more: Partial<KvEntry> = {}): void {
    const index = this.#next();
    const before = this.entries.get(key);
    this.entries.set(key, {
      key,
      value: Buffer.from(value),
      flags: 0n,
      session: '',
      lockIndex: 0,
      createIndex: before?.createIndex ?? index,
      modifyIndex: index,
      ...more,
    });
    this.tombstones.delete(key);
    this.wake();
  }

  delete(...keys: readonly string[]): void {
    const index = this.#next();
    for (const key of keys) {
      this.entries.delete(key);
      this.tombstones.set(key, index);
    }
    this.wake();
  }

  /** As Consul, it leaves one tombstone, at the prefix. */
  deleteTree(prefix: string): void {
    for (const key of this.entries.keys()) if (key.startsWith(prefix)) this.entries.delete(key);
    this.delete(prefix);
  }

  /** Forgets tombstones, as Consul does after 15 minutes: indexes of prefixes fall back. */
  reap(): void {
    this.tombstones.clear();
    this.wake();
  }

  snapshot(): Snapshot {
    return { entries: new Map(this.entries), tombstones: new Map(this.tombstones) };
  }

  /** As `consul snapshot restore` on a running cluster: entries get their old indexes, new writes get higher ones. */
  restore(snapshot: Snapshot): void {
    this.entries = new Map(snapshot.entries);
    this.tombstones = new Map(snapshot.tombstones);
    const known = [...this.entries.values()].map(({ modifyIndex }) => modifyIndex);
    this.tableIndex = Math.max(10, ...known, ...this.tombstones.values());
    this.index += 5;
    this.wake();
  }

  touchCatalog(): void {
    this.catalogIndex += 1;
    this.wake();
  }

  /** Ends all waits. */
  wake(): void {
    for (const each of this.#waiting) each();
  }

  readonly keys: TailReader['keys'] = async (prefix, separator, ask) => {
    await this.#wait(ask, () => this.#prefixIndex(prefix));
    const names = new Set<string>();
    for (const { key } of this.#under(prefix)) {
      const cut = separator === undefined ? -1 : key.indexOf(separator, prefix.length);
      names.add(cut === -1 ? key : key.slice(0, cut + 1));
    }
    return { kind: 'keys', meta: this.#meta(this.#prefixIndex(prefix)), names: [...names] };
  };

  readonly list: TailReader['list'] = async (prefix, ask) => {
    this.listsWaiting += 1;
    await this.#wait(ask, () => this.#prefixIndex(prefix)).finally(() => (this.listsWaiting -= 1));
    this.lists += 1;
    this.beforeList(prefix);
    const entries = this.#under(prefix);
    if (entries.length > this.entriesMax) return { kind: 'too-large' };
    const bytes = entries.reduce((sum, { value }) => sum + value.length + 100, 0);
    const meta = this.#meta(this.#prefixIndex(prefix));
    return { kind: 'list', meta, indexIsTable: prefix === '', entries: entries.map(encodeEntry), bytes };
  };

  readonly get: TailReader['get'] = async (key, ask) => {
    await this.#wait(ask, () => this.entries.get(key)?.modifyIndex ?? this.tableIndex);
    this.gets += 1;
    if (this.hidden(key)) return { kind: 'denied' };
    const entry = this.entries.get(key) ?? null;
    return { kind: 'read', meta: this.#meta(entry?.modifyIndex ?? this.tableIndex), entry };
  };

  readonly getAll: TailReader['getAll'] = (keys, ask) => Promise.all(keys.map((key) => this.get(key, ask)));

  readonly nodes: TailReader['nodes'] = (ask) => this.#catalog(ask, this.nodeItems);
  readonly checks: TailReader['checks'] = (ask) => this.#catalog(ask, this.checkItems);
  readonly preparedQueries: TailReader['preparedQueries'] = (ask) => this.#catalog(ask, this.queryItems);
  readonly service: TailReader['service'] = (name, ask) =>
    this.#catalog(
      ask,
      this.serviceItems.filter((item) => item.name === name),
    );
  readonly instanceVersions: TailReader['instanceVersions'] = async (ask) => {
    await this.#wait(ask, () => this.catalogIndex);
    const versions = this.serviceItems.map((item) => ({ ...item, service: item.name }));
    return { meta: this.#meta(this.catalogIndex), versions };
  };

  readonly serviceNames: TailReader['serviceNames'] = async (ask) => {
    await this.#wait(ask, () => this.catalogIndex);
    return {
      meta: this.#meta(this.catalogIndex),
      names: [...new Set(this.serviceItems.map(({ name }) => name))],
    };
  };

  readonly self = async (): Promise<SourceSelf> => {
    this.#fail();
    return this.selfAnswer;
  };
  readonly servers = async (): Promise<readonly { readonly id: string; readonly node: string }[]> =>
    this.serverIds.map((id) => ({ id: this.hidesServerIds ? '' : id, node: `node-of-${id}` }));
  readonly canWait: TailReader['canWait'] = () => this.takesWaits;
  readonly mayRead: TailReader['mayRead'] = async (resources) =>
    resources.map((resource) => this.mayReadResource(resource));
  readonly put: TailReader['put'] = async (key, value) => {
    if (this.mayWrite) this.set(key, value);
    return this.mayWrite;
  };
  readonly close = (): void => this.wake();

  #next(): number {
    this.index += 1;
    this.tableIndex = this.index;
    return this.index;
  }

  async #catalog(ask: ReadOptions, items: readonly CatalogItem[]): Promise<CatalogList> {
    await this.#wait(ask, () => this.catalogIndex);
    return { meta: this.#meta(this.catalogIndex), items };
  }

  async #wait(ask: ReadOptions | undefined, now: () => number): Promise<void> {
    this.#fail();
    const { waiting, signal } = ask ?? {};
    const aborted = (): ConnectionError => new ConnectionError('aborted', 'interrupted');
    const check = (): void => {
      if (signal?.aborted === true) throw aborted();
    };
    check();
    if (waiting !== undefined && waiting.index > 0) {
      const endMs = performance.now() + waiting.waitMs;
      while ((!this.takesWaits || now() <= waiting.index) && performance.now() < endMs) {
        await new Promise<void>((resolve) => {
          const end = (): void => {
            clearTimeout(timer);
            this.#waiting.delete(end);
            signal?.removeEventListener('abort', end);
            resolve();
          };
          const timer = setTimeout(end, Math.max(1, endMs - performance.now()));
          this.#waiting.add(end);
          signal?.addEventListener('abort', end, { once: true });
        });
        check();
        this.#fail();
      }
    } else {
      await new Promise<void>((resolve) => setImmediate(resolve));
    }
  }

  #fail(): void {
    if (this.failing !== undefined) throw new ConnectionError('refused', this.failing);
  }

  /** The highest index of entries and tombstones below the prefix; without any, that of all keys. */
  #prefixIndex(prefix: string): number {
    if (prefix === '') return this.tableIndex;
    let index = 0;
    for (const { key, modifyIndex } of this.entries.values())
      if (key.startsWith(prefix)) index = Math.max(index, modifyIndex);
    for (const [key, stamp] of this.tombstones) if (key.startsWith(prefix)) index = Math.max(index, stamp);
    return index === 0 ? this.tableIndex : index;
  }

  #under(prefix: string): readonly KvEntry[] {
    return [...this.entries.values()]
      .filter(({ key }) => key.startsWith(prefix) && !this.hidden(key))
      .toSorted((a, b) => compareUtf8(a.key, b.key));
  }

  #meta(index: number): ReadMeta {
    return { index, knownLeader: true, filtered: false, ...this.meta };
  }
}
