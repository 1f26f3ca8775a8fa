import { ConnectionError } from '../../../migration/consul/http/connection.ts';
import type { ReadOptions, SourceSelf } from '../../../migration/consul/read/consul-reader.ts';
import { encodeEntry } from '../../../migration/consul/read/decode-kv.ts';
import type {
  CatalogItem,
  CatalogList,
  CatalogResource,
  TailReader,
} from '../../../migration/replication/reader/tail-reader.ts';
import { FakeConsul } from './fake-consul.ts';

/** The fake Consul as a `TailReader`, with blocking queries and a catalog. */
export class FakeTailReader extends FakeConsul implements TailReader {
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

  touchCatalog(): void {
    this.catalogIndex += 1;
    this.wake();
  }

  readonly keys: TailReader['keys'] = async (prefix, separator, ask) => {
    await this.#wait(ask, () => this.prefixIndex(prefix));
    return {
      kind: 'keys',
      meta: this.metaAt(this.prefixIndex(prefix)),
      names: this.names(prefix, separator),
    };
  };

  readonly list: TailReader['list'] = async (prefix, ask) => {
    this.listsWaiting += 1;
    await this.#wait(ask, () => this.prefixIndex(prefix)).finally(() => (this.listsWaiting -= 1));
    this.lists += 1;
    this.beforeList(prefix);
    const entries = this.under(prefix);
    if (entries.length > this.entriesMax) return { kind: 'too-large' };
    const bytes = entries.reduce((sum, { value }) => sum + value.length + 100, 0);
    const meta = this.metaAt(this.prefixIndex(prefix));
    return { kind: 'list', meta, indexIsTable: prefix === '', entries: entries.map(encodeEntry), bytes };
  };

  readonly get: TailReader['get'] = async (key, ask) => {
    await this.#wait(ask, () => this.entries.get(key)?.modifyIndex ?? this.tableIndex);
    this.gets += 1;
    if (this.hidden(key)) return { kind: 'denied' };
    const entry = this.entries.get(key) ?? null;
    return { kind: 'read', meta: this.metaAt(entry?.modifyIndex ?? this.tableIndex), entry };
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
    return { meta: this.metaAt(this.catalogIndex), versions };
  };

  readonly serviceNames: TailReader['serviceNames'] = async (ask) => {
    await this.#wait(ask, () => this.catalogIndex);
    return {
      meta: this.metaAt(this.catalogIndex),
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

  async #catalog(ask: ReadOptions, items: readonly CatalogItem[]): Promise<CatalogList> {
    await this.#wait(ask, () => this.catalogIndex);
    return { meta: this.metaAt(this.catalogIndex), items };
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
    } else {
      await new Promise<void>((resolve) => setImmediate(resolve));
    }
  }

  #fail(): void {
    if (this.failing !== undefined) throw new ConnectionError('refused', this.failing);
  }
}
