import { isJsonObject, type JsonObject } from '../../../compat/wire/go-json.ts';
import { ok } from '../../../src/kernel/result.ts';
import type {
  ConsulReader,
  PointRead,
  ReadMeta,
  ReadOptions,
  SourceSelf,
} from '../../consul/read/consul-reader.ts';
import { bodyText, ConsulRequests, isConsul404, metaOf } from '../../consul/read/consul-requests.ts';
import { decodeInSlices } from '../../consul/read/decode-in-slices.ts';
import { decodeKvEntries, encodeEntry } from '../../consul/read/decode-kv.ts';
import { decodeCatalogEntry, decodeObject, decodeObjects, stringOf } from '../../consul/read/decode.ts';
import { defaultBounds, HttpConsulReader } from '../../consul/read/http-consul-reader.ts';
import { encodeKeyPath } from '../../../compat/wire/key-path.ts';
import { isNameRefusal, UrlNames } from '../../consul/read/url-names.ts';
import { gatewayKeys } from '../../consul/rules/gateway-keys.ts';
import { decodeList, type DecodedList } from './decode-list.ts';
import { ConnectionError, isUnnameable } from '../../consul/http/connection.ts';
import type { FailoverConnections } from './failover-connections.ts';
import type {
  CatalogItem,
  CatalogList,
  CatalogResource,
  InstanceVersion,
  InstanceVersions,
  KeyList,
  ServiceNames,
  TailReader,
} from './tail-reader.ts';

/** Consul before 1.10 takes 64 operations in a transaction. */
const txnOperationsMax = 64;
const getsAtOnce = 16;
/** Consul answers so many questions about rights at once. */
const authorizationsMax = 64;

export class HttpTailReader implements TailReader {
  readonly #connections: FailoverConnections;
  readonly #requests: ConsulRequests;
  readonly #reader: HttpConsulReader;
  readonly #names = new UrlNames();
  readonly keys: ConsulReader['keys'];
  readonly get: ConsulReader['get'];
  readonly servers: ConsulReader['servers'];
  /** Whether Consul knows the operation `get-or-empty`: Consul does since 1.10. */
  #knowsGetOrEmpty: boolean | undefined;

  constructor(connections: FailoverConnections) {
    this.#connections = connections;
    this.#requests = new ConsulRequests(connections);
    this.#reader = new HttpConsulReader(connections, defaultBounds, this.#names);
    this.keys = this.#reader.keys;
    this.get = this.#reader.get;
    this.servers = this.#reader.servers;
  }

  get address(): string {
    return this.#connections.address;
  }

  readonly self = (): Promise<SourceSelf> => this.#reader.self();

  readonly close = (): void => this.#connections.close();

  readonly canWait = (prefix: string): boolean => this.#names.takes(prefix);

  readonly list = async (
    prefix: string,
    options: ReadOptions & { readonly previous?: DecodedList },
  ): Promise<KeyList> => {
    if (!this.canWait(prefix)) {
      const list = await this.#reader.list(prefix);
      return list.kind === 'too-large' ? list : { ...list, entries: list.entries.map(encodeEntry) };
    }
    const path = `/v1/kv/${encodeKeyPath(prefix)}?recurse&consistent`;
    const answer = await this.#requests.get(path, defaultBounds.list, options);
    if (answer.kind === 'too-large') return answer;
    const shared = {
      kind: 'list',
      meta: metaOf(answer),
      indexIsTable: prefix === '',
      bytes: answer.body.length,
    } as const;
    if (isConsul404(answer)) return { ...shared, entries: [] };
    if (answer.status !== 200 && this.#names.isRefusal(prefix, answer.status, bodyText(answer))) {
      return this.list(prefix, options);
    }
    this.#requests.expect200(answer, path);
    return { ...shared, ...this.#requests.decode(await decodeList(answer.body, options.previous), path) };
  };

  readonly getAll = async (keys: readonly string[], options: ReadOptions): Promise<readonly PointRead[]> => {
    const reads: PointRead[] = [];
    while (reads.length < keys.length) {
      const some = keys.slice(reads.length, reads.length + txnOperationsMax);
      const batch = some.length === 1 ? undefined : await this.#getByTxn(some, options);
      if (batch !== undefined) {
        reads.push(...batch);
        continue;
      }
      const few = some.slice(0, getsAtOnce);
      reads.push(...(await Promise.all(few.map((key) => this.#getOne(key, options)))));
    }
    return reads;
  };

  /** A key that no request may name is as good as one that the token may not read: nobody can tell what became of it. */
  async #getOne(key: string, options: ReadOptions): Promise<PointRead> {
    try {
      return await this.get(key, options);
    } catch (error) {
      if (isUnnameable(error)) return { kind: 'denied' };
      throw error;
    }
  }

  readonly nodes = (options: ReadOptions): Promise<CatalogList> =>
    this.#catalog('/v1/catalog/nodes', options, 'node');

  readonly checks = (options: ReadOptions): Promise<CatalogList> =>
    this.#catalog('/v1/health/state/any', options, 'check');

  readonly service = (name: string, options: ReadOptions): Promise<CatalogList> =>
    this.#catalog(`/v1/health/service/${encodeURIComponent(name)}`, options, 'service');

  /** The endpoint is meant for Consul's UI. So nothing is copied from it, and no failure of it stops the copy. */
  readonly instanceVersions = async (options: ReadOptions): Promise<InstanceVersions | undefined> => {
    try {
      const { meta, items } = await this.#list('/v1/internal/ui/nodes', options, versionsOn);
      return { meta, versions: items };
    } catch (error) {
      if (error instanceof ConnectionError && error.kind !== 'aborted') return undefined;
      throw error;
    }
  };

  readonly preparedQueries = (options: ReadOptions): Promise<CatalogList> =>
    this.#catalog('/v1/query', options, 'query');

  readonly serviceNames = async (options: ReadOptions): Promise<ServiceNames> => {
    const path = '/v1/catalog/services?consistent';
    const answer = await this.#requests.getWhole(path, defaultBounds.other, options);
    const names = this.#requests.decode(decodeObject(bodyText(answer)), path) ?? {};
    return { meta: metaOf(answer), names: Object.keys(names) };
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

  /**
   * Reads keys by one transaction. Its answer has no index. So the index of all keys is read first: the transaction is
   * later, and shows nothing older. Keys that ACLs hide are missing in it, keys that are not there have index 0.
   * Undefined: the keys must be read one by one.
   */
  async #getByTxn(keys: readonly string[], options: ReadOptions): Promise<readonly PointRead[] | undefined> {
    if (this.#knowsGetOrEmpty === false) return undefined;
    const absent = await this.get(`${gatewayKeys}absent`, options);
    if (absent.kind === 'denied') return undefined;
    const operations = keys.map((key) => ({ KV: { Verb: 'get-or-empty', Key: key } }));
    const answer = await this.#requests.txn(operations, defaultBounds.other, options.signal);
    if (answer.kind === 'too-large') return undefined;
    if (isNameRefusal(answer.status, bodyText(answer))) return undefined;
    if (answer.status !== 200 && this.#knowsGetOrEmpty === undefined) {
      this.#knowsGetOrEmpty = false;
      return undefined;
    }
    if (answer.status === 409) return undefined;
    const path = '/v1/txn';
    this.#requests.expect200(answer, path);
    const entries = this.#requests.decode(decodeKvEntries(bodyText(answer), 'txn'), path);
    this.#knowsGetOrEmpty = true;
    const byKey = new Map(entries.map((entry) => [entry.key, entry]));
    const { meta } = absent;
    return keys.map((key): PointRead => {
      const entry = byKey.get(key);
      if (entry === undefined) return { kind: 'denied' };
      if (entry.modifyIndex === 0) return { kind: 'read', meta, entry: null };
      const index = meta.index === null ? null : Math.max(meta.index, entry.modifyIndex);
      return { kind: 'read', meta: { ...meta, index }, entry };
    });
  }

  #catalog(
    path: string,
    options: ReadOptions,
    kind: 'node' | 'service' | 'check' | 'query',
  ): Promise<CatalogList> {
    return this.#list(path, options, (object) => [this.#catalogItem(object, kind, path)]);
  }

  /** Reads a list of objects, and keeps what `itemsOf` makes of each. */
  async #list<T>(
    path: string,
    options: ReadOptions,
    itemsOf: (object: JsonObject) => readonly T[],
  ): Promise<{ readonly meta: ReadMeta; readonly items: readonly T[] }> {
    const answer = await this.#requests.getWhole(`${path}?consistent`, defaultBounds.other, options);
    const items = await decodeInSlices(answer.body, (text) => {
      const objects = decodeObjects(text);
      return objects.ok ? ok(objects.value.flatMap(itemsOf)) : objects;
    });
    return { meta: metaOf(answer), items: this.#requests.decode(items, path) };
  }

  #catalogItem(object: JsonObject, kind: 'node' | 'service' | 'check' | 'query', path: string): CatalogItem {
    if (kind === 'service') {
      const { Node: node, Service: service } = object;
      if (!isJsonObject(node) || !isJsonObject(service)) {
        throw this.#requests.trouble('bad-answer', path, 'an instance without Node or Service');
      }
      const entry = this.#requests.decode(decodeCatalogEntry(service, 'a service'), path);
      return { ...entry, node: stringOf(node, 'Node'), id: stringOf(service, 'ID') };
    }
    const entry = this.#requests.decode(decodeCatalogEntry(object, `a ${kind}`), path);
    if (kind === 'query') return { ...entry, node: '', id: stringOf(object, 'ID') };
    const id = kind === 'node' ? '' : stringOf(object, 'CheckID');
    return { ...entry, node: stringOf(object, 'Node'), id };
  }
}

function versionsOn(node: JsonObject): readonly InstanceVersion[] {
  const services = node['Services'];
  return (Array.isArray(services) ? services : []).filter(isJsonObject).map((service) => ({
    node: stringOf(node, 'Node'),
    id: stringOf(service, 'ID'),
    service: stringOf(service, 'Service'),
    modifyIndex: Number(service['ModifyIndex']),
  }));
}
