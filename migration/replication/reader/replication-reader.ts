import type {
  CatalogEntry,
  ConsulReader,
  PointRead,
  ReadMeta,
  ReadOptions,
} from '../../consul/read/consul-reader.ts';
import type { CatalogKind } from '../../consul/rules/canonical.ts';

/** What continuous replication needs from Consul beyond a ConsulReader: probes, and lists of the catalog that can block. */
export interface ReplicationReader extends Pick<
  ConsulReader,
  'address' | 'keys' | 'list' | 'get' | 'self' | 'servers'
> {
  /** How many blocking queries the connections to Consul can carry. */
  readonly watchesMax: number;
  /** Whether requests about a prefix can wait for a change: a URL can name it. */
  readonly canWait: (prefix: string) => boolean;
  /** Reads of single keys, answered in the order of `keys`. */
  readonly getAll: (keys: readonly string[], options: ReadOptions) => Promise<readonly PointRead[]>;
  /** Those keys that are gone, have another index, or may not be read. No values are read. */
  readonly changedKeys: <T extends KeyVersion>(
    keys: readonly T[],
    options: ReadOptions,
  ) => Promise<readonly T[]>;
  /** Those entries of which Consul says that they do not exist. They are asked about in this order. */
  readonly missingEntries: <T extends EntryRef>(
    entries: readonly T[],
    options: ReadOptions,
  ) => Promise<readonly T[]>;
  /** An index without any data. That of `instances` also moves with the nodes. Only that of `nodes` can block. */
  readonly indexOf: (what: 'instances' | 'checks' | 'nodes', options: ReadOptions) => Promise<ReadMeta>;
  /** The same for one service. A change of its checks raises the index, but does not end a blocking query. */
  readonly serviceIndex: (name: string, options: ReadOptions) => Promise<ReadMeta>;
  readonly nodes: (options: ReadOptions) => Promise<CatalogList>;
  readonly checks: (state: 'any' | 'critical' | 'warning', options: ReadOptions) => Promise<CatalogList>;
  readonly serviceNames: (options: ReadOptions) => Promise<ServiceNames>;
  /** The instances of one service with their nodes and checks, as of one moment. */
  readonly service: (name: string, options: ReadOptions) => Promise<CatalogList>;
  /** One node with its instances and checks. The index says nothing about what is missing. */
  readonly node: (name: string) => Promise<CatalogList>;
  readonly preparedQueries: (options: ReadOptions) => Promise<CatalogList<CatalogEntry>>;
  /** One session, or without an id all of them. One that has ended is missing. */
  readonly sessionBehaviors: (
    id: string | undefined,
    options: ReadOptions,
  ) => Promise<CatalogList<SessionBehavior>>;
  /** Whether the token has these permissions, in their order. All false: Consul does not tell. */
  readonly mayRead: (
    resources: readonly CatalogResource[],
    options: ReadOptions,
  ) => Promise<readonly boolean[]>;
  /** Writes one key. False: the token may not. */
  readonly put: (key: string, value: string) => Promise<boolean>;
}

/** A key with its ModifyIndex at Consul. */
export interface KeyVersion {
  readonly key: string;
  readonly index: number;
}

/** `deletesKeys`: the session has the behavior `delete`. */
export interface SessionBehavior {
  readonly id: string;
  readonly deletesKeys: boolean;
}

export type EntryRef = Pick<CatalogItem, 'kind' | 'node' | 'id'>;

/** What a rule of Consul's ACLs is about. */
export type CatalogResource = {
  readonly resource: 'node' | 'service' | 'query' | 'acl';
  readonly name: string;
  /** If omitted: to read. */
  readonly access?: 'write';
};

/** An entry of the catalog. `node` and `id` are spelled as at Consul; a node's `id` is empty. */
export type CatalogItem = CatalogEntry & {
  readonly kind: CatalogKind;
  readonly node: string;
  readonly id: string;
};

/** `bytes`: the size of the response. */
export type CatalogList<Item = CatalogItem> = {
  readonly meta: ReadMeta;
  readonly items: readonly Item[];
  readonly bytes: number;
};

export type ServiceNames = CatalogList<string>;
