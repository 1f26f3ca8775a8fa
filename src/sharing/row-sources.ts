import { atOnce } from '../kernel/steps.ts';
import { prefixEnd } from '../kernel/utf8-order.ts';
import { digestOnly } from '../state/acl/secrets.ts';
import { aclRange, anonymousSecret, isOver, tableOfKey, type AclToken } from '../state/acl/values.ts';
import { catalogKey, keySeparator } from '../state/catalog/key.ts';
import { IndexMax, withChecks } from '../state/catalog/reads.ts';
import { Kind } from '../state/kinds.ts';
import { rowsInPages } from '../state/scan-rows.ts';
import { copiedServicesPrefix, instanceKey, type SharedInstance } from '../state/sharing/copied-services.ts';
import { isGlobalAcl } from '../state/sharing/in-copy.ts';
import { covers, overlap, type Feed, type Follow } from '../state/sharing/settings.ts';
import type { ReadView } from '../state/store.ts';
import { keyOfTopic, prefixOfManyKeys, topic } from '../state/topics.ts';
import { decodeKv, decodeValue, encodeKv, encodeValue } from '../state/values.ts';
import type { CheckValue, NodeValue, ServiceValue } from '../state/values.ts';

/** The rows of a feed in a gateway's state. They have no stamp, term or index: those never leave their datacenter. */
export interface RowSource {
  /** At least the keys of all rows. */
  allKeys(): Iterable<string>;
  /** Whether a commit that touched this topic may have changed a row. It is asked for every topic of every commit. */
  concerns(touched: string): boolean;
  /** The keys whose rows may have changed with such a topic. Undefined: any. */
  keysOf(touched: string): Iterable<string> | undefined;
  /** Undefined: the feed has no such row. */
  read(key: string): Uint8Array | undefined;
}

/** A feed as its home sends it. `services` are the shared ones. */
export function sharedRows(view: ReadView, feed: Feed, services: readonly string[]): RowSource {
  switch (feed.of) {
    case 'keys':
      return mapped(storedKeys(view, feed.prefix), (_, value) => withoutLock(value));
    case 'acl':
      return mapped(storedAcls(view), (key, value) =>
        tableOfKey(key) === 'token' ? sharedToken(view, decodeValue<AclToken>(value)) : value,
      );
    case 'services':
      return sharedServices(view, services);
  }
}

/** A feed as its follower has stored it. Equal to `sharedRows` at home when the copy is up to date. */
export function copiedRows(view: ReadView, { home, feed }: Pick<Follow, 'home' | 'feed'>): RowSource {
  if (feed.of === 'keys') return storedKeys(view, feed.prefix);
  if (feed.of === 'acl') return storedAcls(view);
  const prefix = copiedServicesPrefix(home);
  const topics = topic.copiedInstance(prefix);
  return {
    *allKeys() {
      for (const key of keysIn(view, Kind.copiedService, prefix)) yield key.slice(prefix.length);
    },
    concerns: (touched) => touched.startsWith(topics),
    keysOf: (touched) => [touched.slice(topics.length)],
    read: (key) => view.get(Kind.copiedService, prefix + key)?.value ?? undefined,
  };
}

function* keysIn(view: ReadView, kind: Kind, prefix: string): Iterable<string> {
  for (const { key } of rowsInPages(view, kind, prefix, prefixEnd(prefix))) yield key;
}

function mapped(
  source: RowSource,
  map: (key: string, value: Uint8Array) => Uint8Array | undefined,
): RowSource {
  return {
    ...source,
    read: (key) => {
      const value = source.read(key);
      return value && map(key, value);
    },
  };
}

function storedKeys(view: ReadView, prefix: string): RowSource {
  const topics = topic.key(prefix);
  return {
    allKeys: () => keysIn(view, Kind.kv, prefix),
    concerns: (touched) => {
      if (touched.startsWith(topics)) return true;
      const many = prefixOfManyKeys(touched);
      return many !== undefined && overlap(many, prefix);
    },
    keysOf: (touched) => {
      const key = keyOfTopic(touched);
      return key === undefined ? undefined : [key];
    },
    read: (key) => (key.startsWith(prefix) ? (view.get(Kind.kv, key)?.value ?? undefined) : undefined),
  };
}

/** Sessions belong to one datacenter. */
function withoutLock(value: Uint8Array): Uint8Array {
  const kv = decodeKv(value);
  return kv.lockIndex === 0 && kv.session === '' ? value : encodeKv({ ...kv, lockIndex: 0, session: '' });
}

function storedAcls(view: ReadView): RowSource {
  const tokenTopics = topic.aclToken('');
  function* keysOfTables(...tables: readonly ('policy' | 'role' | 'token')[]): Iterable<string> {
    for (const table of tables) yield* keysIn(view, Kind.acl, aclRange(table)[0]);
  }
  return {
    allKeys: () => keysOfTables('policy', 'role', 'token'),
    concerns: (touched) => touched === topic.aclShared || touched.startsWith(tokenTopics),
    keysOf: (touched) =>
      touched === topic.aclShared
        ? keysOfTables('policy', 'role')
        : [`token/${touched.slice(tokenTopics.length)}`],
    read: (key) => {
      const value = view.get(Kind.acl, key)?.value;
      return value && isGlobalAcl(key, value) ? value : undefined;
    },
  };
}

/** With the digest in place of its secret. Each datacenter judges the time of expiry by its own clock. */
function sharedToken(view: ReadView, token: AclToken): Uint8Array | undefined {
  if (isOver(view, token, 0)) return undefined;
  const { authMethodTerm: _, secretId, ...rest } = token;
  return encodeValue({ ...rest, secretId: secretId === anonymousSecret ? secretId : digestOnly(secretId) });
}

function sharedServices(view: ReadView, services: readonly string[]): RowSource {
  const nodeTopics = topic.node('');
  /** The keys that each node had when it was last looked at. A renamed instance leaves no other trace of its old key. */
  const keysByNode = new Map<string, readonly string[]>();
  const keysOfNode = (node: string): readonly string[] => {
    const [before = [], from] = [keysByNode.get(node), node + keySeparator];
    const now = [...view.range(Kind.service, from, prefixEnd(from))].flatMap(({ key, value, ix }) =>
      value !== null && ix !== null && covers(services, ix) ? ix + keySeparator + key : [],
    );
    if (now.length === 0) keysByNode.delete(node);
    else keysByNode.set(node, now);
    return [...new Set([...before, ...now])];
  };
  return {
    *allKeys() {
      // A node without a shared service yields too, so that the caller can pause.
      for (const node of keysIn(view, Kind.node, '')) yield* [node, ...keysOfNode(node)];
    },
    concerns: (touched) => touched.startsWith(nodeTopics),
    keysOf: (touched) => keysOfNode(touched.slice(nodeTopics.length)),
    read: (key) => {
      const instance = instanceAt(view, key.slice(key.indexOf(keySeparator) + 1));
      return instance && instanceKey(instance.service) === key ? encodeValue(instance) : undefined;
    },
  };
}

/** Its checks include this gateway's view of the node's `serfHealth`, which is not replicated. */
function instanceAt(view: ReadView, key: string): SharedInstance | undefined {
  const row = view.get(Kind.service, key);
  if (!row?.value) return undefined;
  const service = decodeValue<ServiceValue>(row.value);
  const nodeRow = view.get(Kind.node, catalogKey(service.node));
  if (!nodeRow?.value) return undefined;
  const node = decodeValue<NodeValue>(nodeRow.value);
  const instance = { row, value: service, node: { row: nodeRow, value: node } };
  const checks = atOnce(withChecks(view, new IndexMax(), [instance])).flatMap((each) => each.checks);
  return {
    node,
    service,
    checks: checks.map(({ value }) => withoutOutput(value)),
  };
}

/** Outputs change often. The digest of a migrated check covers its output, so that goes too. */
function withoutOutput(check: CheckValue): CheckValue {
  const { sourceDigest: _, ...rest } = check;
  return { ...rest, output: '' };
}
