import type {
  CatalogEntry,
  ConsulReader,
  PointRead,
  ReadMeta,
  ReadOptions,
} from '../../consul/read/consul-reader.ts';
import type { EncodedEntry } from '../../consul/read/decode-kv.ts';
import type { DecodedList } from './decode-list.ts';

/**
 * What continuous replication needs from Consul beyond a ConsulReader: blocking lists of which only the changes are decoded,
 * reads of many keys at once, and each kind of catalog entry in few requests.
 */
export interface TailReader extends Pick<ConsulReader, 'address' | 'keys' | 'get' | 'self' | 'servers'> {
  /** Whether requests about a prefix can wait for a change: a URL can name it. */
  readonly canWait: (prefix: string) => boolean;
  /** Blocks only if `canWait` is true for the prefix. `previous`: the `decoded` of the last response. */
  readonly list: (
    prefix: string,
    options: ReadOptions & { readonly previous?: DecodedList },
  ) => Promise<KeyList>;
  /** Reads of single keys, answered in the order of `keys`. */
  readonly getAll: (keys: readonly string[], options: ReadOptions) => Promise<readonly PointRead[]>;
  readonly nodes: (options: ReadOptions) => Promise<CatalogList>;
  readonly checks: (options: ReadOptions) => Promise<CatalogList>;
  readonly serviceNames: (options: ReadOptions) => Promise<ServiceNames>;
  /** The instances of one service. */
  readonly service: (name: string, options: ReadOptions) => Promise<CatalogList>;
  /** The versions of all instances, by one request. Undefined: Consul does not tell them. */
  readonly instanceVersions: (options: ReadOptions) => Promise<InstanceVersions | undefined>;
  readonly preparedQueries: (options: ReadOptions) => Promise<CatalogList>;
  /** Whether the token has these permissions, in their order. All false: Consul does not tell. */
  readonly mayRead: (
    resources: readonly CatalogResource[],
    options: ReadOptions,
  ) => Promise<readonly boolean[]>;
  /** Writes one small key. False: the token may not. */
  readonly put: (key: string, value: string) => Promise<boolean>;
}

/** What a rule of Consul's ACLs is about. */
export type CatalogResource = {
  readonly resource: 'node' | 'service' | 'query' | 'acl';
  readonly name: string;
  /** Left out: to read. */
  readonly access?: 'write';
};

export type KeyList =
  | {
      readonly kind: 'list';
      readonly meta: ReadMeta;
      /** True when `meta.index` is the index of all keys, not the prefix's own. */
      readonly indexIsTable: boolean;
      readonly entries: readonly EncodedEntry[];
      /** Size of the response's body. */
      readonly bytes: number;
      /** For the next time that the prefix is listed. */
      readonly decoded?: DecodedList;
    }
  | { readonly kind: 'too-large' };

/** An entry of the catalog. `node` and `id` are spelled as at Consul; a node's `id` is empty, and the `node` of a query. */
export type CatalogItem = CatalogEntry & { readonly node: string; readonly id: string };

export type CatalogList = { readonly meta: ReadMeta; readonly items: readonly CatalogItem[] };

export type ServiceNames = { readonly meta: ReadMeta; readonly names: readonly string[] };

export type InstanceVersion = Pick<CatalogItem, 'node' | 'id' | 'modifyIndex'> & { readonly service: string };

export type InstanceVersions = { readonly meta: ReadMeta; readonly versions: readonly InstanceVersion[] };
