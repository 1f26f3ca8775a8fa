import { ConnectionError } from '../../../migration/consul/http/connection.ts';
import type { ReadOptions, SourceSelf } from '../../../migration/consul/read/consul-reader.ts';
import type {
  CatalogItem,
  CatalogList,
  CatalogResource,
  ReplicationReader,
} from '../../../migration/replication/reader/replication-reader.ts';
import { FakeConsul } from './fake-consul.ts';

type Item = Omit<CatalogItem, 'kind'>;

const ofKind = (kind: CatalogItem['kind'], items: readonly Item[]): CatalogItem[] =>
  items.map((item) => ({ ...item, kind }));

/** The fake Consul as a `ReplicationReader`, with blocking queries and a catalog. */
export class FakeReplicationReader extends FakeConsul implements ReplicationReader {
  readonly address = 'fake';
  /** While it is true the servers are in the catalog without their ids. */
  hidesServerIds = false;
  /** While set, every read fails with this message. */
  failing: string | undefined;
  /** Nodes and services that the token may read. They are not left out of lists. */
  mayReadResource: (resource: CatalogResource) => boolean = () => true;
  /** Lists of more entries are too large. */
  entriesMax = Infinity;
  mayWrite = true;
  /** False: no change ends a wait, so a replication learns only what it asks for at once. */
  takesWaits = true;
  lists = 0;
  /** Lists of names. */
  probes = 0;
  watchesMax = 47;
  gets = 0;
  /** Called before each list is answered. */
  beforeList: (prefix: string) => void = () => undefined;
  nodeItems: Item[] = [];
  serviceItems: (Item & { readonly name: string })[] = [];
  checkItems: Item[] = [];
  queryItems: Item[] = [];
  catalogIndex = 10;
  /** The sessions that are alive, with their behavior. */
  readonly sessions = new Map<string, 'release' | 'delete'>();
  /** The index of their last change. */
  sessionIndex = 10;
  sessionReads = 0;

  /** Blocking queries that wait for a change. */
  get waiting(): number {
    return this.waiters.size;
  }

  touchCatalog(): void {
    this.catalogIndex += 1;
    this.wake();
  }

  readonly keys: ReplicationReader['keys'] = async (prefix, separator, ask) => {
    await this.#wait(ask, () => this.prefixIndex(prefix));
    this.probes += 1;
    return {
      kind: 'keys',
      meta: this.metaAt(this.prefixIndex(prefix)),
      names: this.names(prefix, separator),
    };
  };

  readonly list: ReplicationReader['list'] = async (prefix, ask) => {
    await this.#wait(ask, () => this.prefixIndex(prefix));
    this.lists += 1;
    this.beforeList(prefix);
    const entries = this.under(prefix);
    if (entries.length > this.entriesMax) return { kind: 'too-large' };
    const bytes = entries.reduce((sum, { value }) => sum + value.length + 100, 0);
    const meta = this.metaAt(this.prefixIndex(prefix));
    return { kind: 'list', meta, indexIsTable: prefix === '', entries: entries, bytes };
  };

  readonly get: ReplicationReader['get'] = async (key, ask) => {
    await this.#wait(ask, () => this.entries.get(key)?.modifyIndex ?? this.tableIndex);
    this.gets += 1;
    if (this.hidden(key)) return { kind: 'denied' };
    const entry = this.entries.get(key) ?? null;
    return { kind: 'read', meta: this.metaAt(entry?.modifyIndex ?? this.tableIndex), entry };
  };

  readonly getAll: ReplicationReader['getAll'] = (keys, ask) =>
    Promise.all(keys.map((key) => this.get(key, ask)));

  readonly changedKeys: ReplicationReader['changedKeys'] = async (keys, ask) => {
    await this.#wait(ask, () => this.tableIndex);
    return keys.filter(({ key, index }) => this.hidden(key) || this.entries.get(key)?.modifyIndex !== index);
  };

  /** An entry that the token may not read counts as hidden. */
  readonly missingEntries: ReplicationReader['missingEntries'] = async (entries, ask) => {
    await this.#wait(ask, () => this.catalogIndex);
    return entries.filter(
      ({ kind, node, id }) =>
        this.mayReadResource({ resource: 'node', name: node }) &&
        !this.#onNode(node).some((item) => item.kind === kind && item.id === id),
    );
  };

  readonly indexOf: ReplicationReader['indexOf'] = async (_, ask) =>
    (await this.#catalog(ask, () => [])).meta;
  readonly serviceIndex: ReplicationReader['serviceIndex'] = (_, ask) => this.indexOf('instances', ask);
  readonly nodes: ReplicationReader['nodes'] = (ask) =>
    this.#catalog(ask, () => ofKind('node', this.nodeItems));
  readonly checks: ReplicationReader['checks'] = (state, ask) =>
    this.#catalog(ask, () =>
      ofKind(
        'check',
        this.checkItems.filter(({ raw }) => state === 'any' || raw['Status'] === state),
      ),
    );
  readonly preparedQueries: ReplicationReader['preparedQueries'] = (ask) =>
    this.#catalog(ask, () => this.queryItems);
  readonly service: ReplicationReader['service'] = (name, ask) =>
    this.#catalog(ask, () =>
      this.serviceItems
        .filter((item) => item.name === name)
        .flatMap(({ node, id }) => this.#onNode(node, id)),
    );
  readonly node: ReplicationReader['node'] = (name) => this.#catalog({}, () => this.#onNode(name));
  readonly serviceNames: ReplicationReader['serviceNames'] = (ask) =>
    this.#catalog(ask, () => [...new Set(this.serviceItems.map(({ name }) => name))]);

  readonly sessionBehaviors: ReplicationReader['sessionBehaviors'] = async (asked, ask) => {
    await this.#wait(ask, () => this.sessionIndex);
    this.sessionReads += 1;
    const items = [...this.sessions]
      .filter(([id]) => asked === undefined || id === asked)
      .map(([id, behavior]) => ({ id, deletesKeys: behavior === 'delete' }));
    return { meta: this.metaAt(this.sessionIndex), items, bytes: items.length };
  };

  readonly self = async (): Promise<SourceSelf> => {
    this.#fail();
    return this.selfAnswer;
  };
  readonly servers = async (): Promise<readonly { readonly id: string; readonly node: string }[]> =>
    this.serverIds.map((id) => ({ id: this.hidesServerIds ? '' : id, node: `node-of-${id}` }));
  readonly canWait: ReplicationReader['canWait'] = () => true;
  readonly mayRead: ReplicationReader['mayRead'] = async (resources) =>
    resources.map((resource) => this.mayReadResource(resource));
  readonly put: ReplicationReader['put'] = async (key, value) => {
    if (this.mayWrite) this.set(key, value);
    return this.mayWrite;
  };
  readonly close = (): void => this.wake();

  /** A node with all its entries, or with those that one instance shows. */
  #onNode(name: string, instance?: string): readonly CatalogItem[] {
    const isShown = (id: unknown): boolean => instance === undefined || !id || id === instance;
    return [
      ...ofKind('node', this.nodeItems),
      ...ofKind(
        'service',
        this.serviceItems.filter(({ id }) => isShown(id)),
      ),
      ...ofKind(
        'check',
        this.checkItems.filter(({ raw }) => isShown(raw['ServiceID'])),
      ),
    ].filter(({ node }) => node.toLowerCase() === name.toLowerCase());
  }

  async #catalog<T>(ask: ReadOptions, itemsNow: () => readonly T[]): Promise<CatalogList<T>> {
    await this.#wait(ask, () => this.catalogIndex);
    const items = itemsNow();
    return { meta: this.metaAt(this.catalogIndex), items, bytes: items.length };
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
      waiting.watch?.onSend();
      const endMs = performance.now() + waiting.waitMs;
      while ((!this.takesWaits || now() <= waiting.index) && performance.now() < endMs) {
        await new Promise<void>((resolve) => {
          const end = (): void => {
            clearTimeout(timer);
            this.waiters.delete(end);
            signal?.removeEventListener('abort', end);
            resolve();
          };
          const timer = setTimeout(end, Math.max(1, endMs - performance.now()));
          this.waiters.add(end);
          signal?.addEventListener('abort', end, { once: true });
        });
        check();
        this.#fail();
      }
      waiting.watch?.onAnswer();
    } else {
      await new Promise<void>((resolve) => setImmediate(resolve));
    }
  }

  #fail(): void {
    if (this.failing !== undefined) throw new ConnectionError('refused', this.failing);
  }
}
