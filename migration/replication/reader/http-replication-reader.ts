import { isJsonObject, type JsonObject } from '../../../compat/wire/go-json.ts';
import { ok } from '../../../src/kernel/result.ts';
import { replicationScheduler } from '../../../src/runtime/scheduler.ts';
import { batchesOf } from '../../../src/kernel/batches.ts';
import type { Consul } from '../../consul/consul.ts';
import type { CatalogEntry, ReadMeta, ReadOptions, SourceSelf } from '../../consul/read/consul-reader.ts';
import { bodyText, metaOf, type ConsulRequests } from '../../consul/read/consul-requests.ts';
import { decodeInSlices } from '../../consul/read/decode-in-slices.ts';
import { decodeCatalogEntry, decodeObject, decodeObjects, stringOf } from '../../consul/read/decode.ts';
import { defaultBounds, HttpConsulReader, txnOperationsMax } from '../../consul/read/http-consul-reader.ts';
import type { CatalogKind } from '../../consul/rules/canonical.ts';
import { readTxnAnswer, type TxnError } from '../../consul/write/consul-txn.ts';
import { encodeKeyPath } from '../../../compat/wire/key-path.ts';
import { inParallel } from '../in-parallel.ts';
import type {
  CatalogItem,
  CatalogList,
  CatalogResource,
  EntryRef,
  KeyVersion,
  ServiceNames,
  ReplicationReader,
} from './replication-reader.ts';

/** Consul answers this many questions about permissions at once. */
const authorizationsMax = 64;

/** No node, tag or metadata has this name, so a response that is filtered by it is empty. */
const absent = 'grapevine-absent';

export class HttpReplicationReader implements ReplicationReader {
  readonly #consul: Consul;
  readonly #requests: ConsulRequests;
  readonly #reader: HttpConsulReader;
  readonly getAll: ReplicationReader['getAll'];
  readonly keys: ReplicationReader['keys'];
  readonly list: ReplicationReader['list'];
  readonly get: ReplicationReader['get'];
  readonly servers: ReplicationReader['servers'];

  constructor(consul: Consul) {
    this.#consul = consul;
    this.#requests = consul.requests;
    // Consul scans all keys for any list of names, so a long list in one response is cheaper than its pieces.
    const bounds = { ...defaultBounds, keys: defaultBounds.children };
    this.#reader = new HttpConsulReader(consul, bounds, consul.urlNames, replicationScheduler);
    this.getAll = this.#reader.getAll;
    this.keys = this.#reader.keys;
    this.list = this.#reader.list;
    this.get = this.#reader.get;
    this.servers = this.#reader.servers;
  }

  get address(): string {
    return this.#reader.address;
  }

  get watchesMax(): number {
    return this.#consul.watchesMax;
  }

  readonly self = (): Promise<SourceSelf> => this.#reader.self();

  readonly canWait = (prefix: string): boolean => this.#consul.urlNames.takes(prefix);

  readonly changedKeys = async <T extends KeyVersion>(
    keys: readonly T[],
    options: ReadOptions,
  ): Promise<readonly T[]> => {
    const changed: T[] = [];
    await inParallel([...batchesOf(keys, txnOperationsMax)], async (some) => {
      const checks = some.map(({ key, index }) => ({ KV: { Verb: 'check-index', Key: key, Index: index } }));
      const errors = await this.#errorsOf(checks, options);
      // After a denied operation, Consul runs none of the others.
      if (errors?.every(({ what }) => isMissing(what) || what.startsWith('failed index check')) === true) {
        changed.push(...errors.flatMap(({ opIndex }) => some[opIndex] ?? []));
        return;
      }
      const reads = await this.getAll(
        some.map(({ key }) => key),
        options,
      );
      const indexes = reads.map((read) => (read.kind === 'read' ? read.entry?.modifyIndex : undefined));
      changed.push(...some.filter(({ index }, at) => indexes[at] !== index));
    });
    return changed;
  };

  readonly missingEntries = async <T extends EntryRef>(
    entries: readonly T[],
    options: ReadOptions,
  ): Promise<readonly T[]> => {
    const missing = new Set<T | undefined>();
    await inParallel([...batchesOf(entries, txnOperationsMax)], async (some) => {
      for (const { opIndex, what } of (await this.#errorsOf(some.map(getOperation), options)) ?? [])
        if (isMissing(what)) missing.add(some[opIndex]);
    });
    return entries.filter((entry) => missing.has(entry));
  };

  readonly indexOf: ReplicationReader['indexOf'] = (what, options) => {
    const paths = {
      instances: `/v1/catalog/services?node-meta=${absent}:1`,
      checks: `/v1/health/state/unknown?node-meta=${absent}:1`,
      nodes: '/v1/catalog/nodes?filter=Node==%22%22',
    };
    return this.#index(paths[what], options);
  };

  /** A blocking query on `/v1/health/service` would make Consul open a stream of events for it. */
  readonly serviceIndex = (name: string, options: ReadOptions): Promise<ReadMeta> =>
    this.#index(`/v1/catalog/service/${encodeURIComponent(name)}?tag=${absent}`, options);

  readonly nodes = (options: ReadOptions): Promise<CatalogList> =>
    this.#list('/v1/catalog/nodes', options, (node, path) => [this.#item('node', node, node, path)]);

  readonly checks: ReplicationReader['checks'] = (state, options) =>
    this.#list(`/v1/health/state/${state}`, options, (check, path) => [
      this.#item('check', check, check, path),
    ]);

  readonly service = (name: string, options: ReadOptions): Promise<CatalogList> =>
    this.#list(`/v1/health/service/${encodeURIComponent(name)}`, options, (instance, path) => {
      const { Node: node, Service: service, Checks: checks } = instance;
      if (!isJsonObject(node) || !isJsonObject(service))
        throw this.#requests.trouble('bad-answer', path, 'an instance without Node or Service');
      return [
        this.#item('node', node, node, path),
        this.#item('service', service, node, path),
        ...(Array.isArray(checks) ? checks : [])
          .filter(isJsonObject)
          .map((check) => this.#item('check', check, node, path)),
      ];
    });

  readonly node = async (name: string): Promise<CatalogList> => {
    const { node: found, services, checks, servicesMeta, checksMeta } = await this.#reader.node(name);
    const meta = {
      index: checksMeta.index,
      knownLeader: servicesMeta.knownLeader && checksMeta.knownLeader,
      filtered: servicesMeta.filtered || checksMeta.filtered,
    };
    if (found === null) return { meta, items: [], bytes: 0 };
    const node = stringOf(found.raw, 'Node');
    const items: CatalogItem[] = [{ ...found, kind: 'node', node, id: '' }];
    for (const [id, entry] of services) items.push({ ...entry, kind: 'service', node, id });
    for (const [id, entry] of checks) items.push({ ...entry, kind: 'check', node, id });
    return { meta, items, bytes: 0 };
  };

  readonly preparedQueries = (options: ReadOptions): Promise<CatalogList<CatalogEntry>> =>
    this.#list('/v1/query', options, (query, path) => [
      this.#requests.decode(decodeCatalogEntry(query, 'a query'), path),
    ]);

  readonly sessionBehaviors: ReplicationReader['sessionBehaviors'] = (id, options) =>
    this.#list(
      `/v1/session/${id === undefined ? 'list' : `info/${encodeURIComponent(id)}`}`,
      options,
      (session) => [{ id: stringOf(session, 'ID'), deletesKeys: stringOf(session, 'Behavior') === 'delete' }],
    );

  readonly serviceNames = async (options: ReadOptions): Promise<ServiceNames> => {
    const path = '/v1/catalog/services?consistent';
    const answer = await this.#requests.getWhole(path, defaultBounds.other, options);
    const names = this.#requests.decode(decodeObject(bodyText(answer)), path) ?? {};
    return { meta: metaOf(answer), items: Object.keys(names), bytes: answer.body.length };
  };

  readonly mayRead = async (
    resources: readonly CatalogResource[],
    { signal }: ReadOptions,
  ): Promise<readonly boolean[]> => {
    const allowed: boolean[] = [];
    for (let at = 0; at < resources.length; at += authorizationsMax) {
      const some = resources.slice(at, at + authorizationsMax);
      const body = some.map(({ resource, name, access = 'read' }) => ({
        Resource: resource,
        Segment: name,
        Access: access,
      }));
      const answer = await this.#requests.authorize(body, defaultBounds.other, signal);
      const told =
        answer.kind === 'answer' && answer.status === 200 ? decodeObjects(bodyText(answer)) : undefined;
      allowed.push(...some.map((_, i) => told?.ok === true && told.value[i]?.['Allow'] === true));
    }
    return allowed;
  };

  readonly put = async (key: string, value: string): Promise<boolean> => {
    const path = `/v1/kv/${encodeKeyPath(key)}`;
    const answer = this.#requests.expectWhole(
      await this.#requests.put(path, value, defaultBounds.other),
      path,
    );
    if (answer.status === 403) return false;
    this.#requests.expect200(answer, path);
    return true;
  };

  /** Runs a transaction that only reads. Undefined: Consul did not run it. */
  async #errorsOf(
    operations: readonly object[],
    { signal }: ReadOptions,
  ): Promise<readonly TxnError[] | undefined> {
    const answer = await this.#requests.txn(operations, defaultBounds.list, signal);
    if (answer.kind !== 'answer') return undefined;
    const said = readTxnAnswer(answer.status, bodyText(answer));
    if (said.kind === 'other') return undefined;
    return said.kind === 'failed' ? said.errors : [];
  }

  async #index(path: string, options: ReadOptions): Promise<ReadMeta> {
    return metaOf(await this.#requests.getWhole(`${path}&consistent`, defaultBounds.other, options));
  }

  /** Reads a list of objects, and keeps what `itemsOf` makes of each. */
  async #list<T>(
    path: string,
    options: ReadOptions,
    itemsOf: (object: JsonObject, path: string) => readonly T[],
  ): Promise<CatalogList<T>> {
    const answer = await this.#requests.getWhole(`${path}?consistent`, defaultBounds.other, options);
    const items = await decodeInSlices(
      answer.body,
      (text) => {
        const objects = decodeObjects(text);
        return objects.ok ? ok(objects.value.flatMap((object) => itemsOf(object, path))) : objects;
      },
      replicationScheduler,
    );
    return { meta: metaOf(answer), items: this.#requests.decode(items, path), bytes: answer.body.length };
  }

  /** `named`: the object that has the name of the entry's node. */
  #item(kind: CatalogKind, object: JsonObject, named: JsonObject, path: string): CatalogItem {
    const { createIndex, modifyIndex } = this.#requests.decode(decodeCatalogEntry(object, `a ${kind}`), path);
    const id = kind === 'node' ? '' : stringOf(object, kind === 'check' ? 'CheckID' : 'ID');
    return { kind, node: stringOf(named, 'Node'), id, createIndex, modifyIndex, raw: object };
  }
}

function isMissing(error: string): boolean {
  return error.endsWith("doesn't exist");
}

function getOperation({ kind, node: Node, id }: EntryRef): object {
  if (kind === 'node') return { Node: { Verb: 'get', Node: { Node } } };
  return kind === 'service'
    ? { Service: { Verb: 'get', Node, Service: { ID: id } } }
    : { Check: { Verb: 'get', Check: { Node, CheckID: id } } };
}
