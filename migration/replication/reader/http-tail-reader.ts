import { isJsonObject, type JsonObject } from '../../../compat/wire/go-json.ts';
import { ok } from '../../../src/kernel/result.ts';
import type { ConsulReader, ReadMeta, ReadOptions, SourceSelf } from '../../consul/read/consul-reader.ts';
import { bodyText, ConsulRequests, isConsul404, metaOf } from '../../consul/read/consul-requests.ts';
import { decodeInSlices } from '../../consul/read/decode-in-slices.ts';
import { encodeEntry } from '../../consul/read/decode-kv.ts';
import { decodeCatalogEntry, decodeObject, decodeObjects, stringOf } from '../../consul/read/decode.ts';
import { defaultBounds, HttpConsulReader } from '../../consul/read/http-consul-reader.ts';
import { encodeKeyPath } from '../../../compat/wire/key-path.ts';
import { UrlNames } from '../../consul/read/url-names.ts';
import { decodeList, type DecodedList } from './decode-list.ts';
import { ConnectionError } from '../../consul/http/connection.ts';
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
import type { Consul } from '../../consul/consul.ts';

/** Consul answers so many questions about permissions at once. */
const authorizationsMax = 64;

export class HttpTailReader implements TailReader {
  readonly #requests: ConsulRequests;
  readonly #reader: HttpConsulReader;
  readonly #names: UrlNames;
  readonly getAll: TailReader['getAll'];
  readonly keys: ConsulReader['keys'];
  readonly get: ConsulReader['get'];
  readonly servers: ConsulReader['servers'];

  constructor(consul: Consul) {
    this.#requests = consul.requests;
    this.#reader = consul.reader;
    this.#names = consul.urlNames;
    this.getAll = this.#reader.getAll;
    this.keys = this.#reader.keys;
    this.get = this.#reader.get;
    this.servers = this.#reader.servers;
  }

  get address(): string {
    return this.#reader.address;
  }

  readonly self = (): Promise<SourceSelf> => this.#reader.self();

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
